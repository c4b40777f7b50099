//go:build servers

package node

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// The test follows the steps for the database in docs/secrets.md.
func TestReloadAppliesNewLoginOfDatabase(t *testing.T) {
	t.Parallel()
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	u, err := url.Parse(db.URL)
	testkit.Must(t, err)
	name := u.Path[1:]
	run := func(statements ...string) {
		for _, s := range statements {
			_, err := db.Pool.Exec(strings.ReplaceAll(s, "NAME", name))
			testkit.Must(t, err)
		}
	}
	r := &reloadableNode{dir: t.TempDir(), requests: make(chan struct{}, 1), level: new(slog.LevelVar), log: new(testkit.Log)}
	configure := func(user, password string) string {
		u.User = url.UserPassword(user, password)
		return writeTestFile(t, r.dir, "glimpse.yaml", "registry: {url: '"+u.String()+"'}")
	}
	reload := func(user, password, want string) {
		t.Helper()
		configure(user, password)
		if log := r.reload(t); !strings.Contains(log, want) || strings.Contains(log, password) {
			t.Fatalf("the log lacks %q, or has the password:\n%s", want, log)
		}
	}
	run("GRANT ALL ON NAME.* TO NAME IDENTIFIED BY 's3cret1'")
	r.testNode = startReloadable(t, slog.New(slog.NewTextHandler(r.log, nil)), configure(name, "s3cret1"), nil, Reload{Requests: r.requests, Level: r.level})
	r.upload("data")

	changePassword := func() {
		run("ALTER USER NAME IDENTIFIED BY 's3cret2'", "KILL USER NAME")
		testkit.Eventually(t, func() (bool, string) {
			_, body := r.get("ops/status.json")
			return strings.Contains(body, "login refused") && !strings.Contains(body, "don't restart"), body
		})
	}
	changePassword()
	run("ALTER USER NAME IDENTIFIED BY 's3cret1'")
	reload(name, "s3cret1", "the configuration was reloaded")
	testkit.Must(t, r.db.Ping(t.Context())) // the reload has ended the pause
	changePassword()
	reload(name, "misspelt", "the new login does not work")
	reload(name, "s3cret2", "the configuration was reloaded")
	r.waitFor("ops/status.json", http.StatusOK, `"problems":[]`)
	r.upload("data")

	run("GRANT ALL ON NAME.* TO NAME_b IDENTIFIED BY 's3cret3'", "UPDATE glimpse_setting SET value = CONCAT('00', value) WHERE name = 'secret'")
	reload(name+"_b", "s3cret3", "leads to another database")
	run("UPDATE glimpse_setting SET value = SUBSTRING(value, 3) WHERE name = 'secret'")
	reload(name+"_b", "s3cret3", "the configuration was reloaded")
	run("DROP USER NAME", "KILL USER NAME")
	testkit.WaitUntil(t, "the node uses the second account", func() bool { return r.db.Ping(t.Context()) == nil })

	u.Path += "_copy"
	reload(name+"_b", "s3cret4", `take effect only after a restart" keys=registry.url`)
}
