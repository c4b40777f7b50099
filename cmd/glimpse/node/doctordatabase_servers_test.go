//go:build servers

package node

import (
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

// The test is not parallel, because global variables affect the whole server.
func TestDoctorNamesMistakesOfTheDatabase(t *testing.T) {
	u, err := url.Parse(testenv.MariaDB(t))
	testkit.Must(t, err)
	name := u.Path[1:] // of the database, and of the new user
	password, _ := u.User.Password()
	admin, err := sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)/%s", u.User.Username(), password, u.Host, name))
	testkit.Must(t, err)
	defer admin.Close()
	run := func(statement string) {
		_, err := admin.Exec(strings.NewReplacer("{user}", "'"+name+"'@'%'", "{db}", "`"+name+"`.*").Replace(statement))
		testkit.Must(t, err)
	}
	run("CREATE USER {user} IDENTIFIED BY 's3cret'")
	run("GRANT ALL ON {db} TO {user}")
	u.User = url.UserPassword(name, "s3cret")
	c, dsn := newClinic(t), "registry.url="+u.String()
	a := c.start("a", dsn)
	a.user().upload("", "data")
	if r := a.examine(); len(r.Findings) > 0 {
		t.Errorf("sound: %+v", r)
	}
	var locations int
	if err := admin.QueryRow("SELECT COUNT(*) FROM image_locations").Scan(&locations); locations != 1 {
		t.Errorf("%d locations after the doctor: %v", locations, err)
	}
	for _, m := range []struct{ name, mistake, repair, text string }{
		{"read-only", "SET GLOBAL read_only = 1", "SET GLOBAL read_only = 0", "read_only"},
		{"no DELETE", "REVOKE DELETE ON {db} FROM {user}", "GRANT ALL ON {db} TO {user}", "(DELETE)"},
		{"only reads", "REVOKE INSERT, UPDATE, DELETE ON {db} FROM {user}", "GRANT ALL ON {db} TO {user}", "(INSERT, UPDATE, DELETE)"},
		{"low limit", "ALTER USER {user} WITH MAX_USER_CONNECTIONS 8", "ALTER USER {user} WITH MAX_USER_CONNECTIONS 0", "max_user_connections"},
	} {
		t.Run(m.name, func(t *testing.T) {
			run(m.mistake)
			defer run(m.repair)
			expectFinding(t, a.examine(), diagnosis.DatabaseRefuses, m.text)
		})
	}

	t.Run("clock", func(t *testing.T) {
		run("SET GLOBAL init_connect = 'SET timestamp = UNIX_TIMESTAMP() + 600'")
		defer run("SET GLOBAL init_connect = ''")
		expectFinding(t, newClinic(t).start("ahead", dsn).examine(), diagnosis.DatabaseClock, "10m0s ahead")
	})

	run("REVOKE DELETE ON {db} FROM {user}")
	expectFinding(t, c.alone("b", dsn), diagnosis.DatabaseRefuses, "(DELETE)")
	if r := c.alone("b", dsn, "trial=true"); strings.Contains(fmt.Sprint(r.Findings), "DELETE") {
		t.Errorf("a trial has tried to write before its start: %+v", r)
	}
}
