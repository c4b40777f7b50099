//go:build servers

package schema_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestCheckOfRightsAgreesWithSync(t *testing.T) {
	dbtest.RunOnServers(t, testCheckOfRightsAgreesWithSync)
}

func testCheckOfRightsAgreesWithSync(t *testing.T, dsn string) {
	admin, ctx := sqltest.Open(t, sqlstore.Config{URL: dsn}), t.Context()
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	var preposition string
	testkit.Must(t, admin.Pool.QueryRow("SELECT IF(VERSION() LIKE '%MariaDB%', 'FOR', 'TO')").Scan(&preposition))
	const (
		account = "CREATE USER WHO IDENTIFIED BY 'secret';" +
			"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE TEMPORARY TABLES ON DB.* TO WHO"
		interrupted = ";DELETE FROM glimpse_schema_version WHERE version_id = 23"
		pending     = interrupted + ";DROP TABLE glimpse_location_checksum"
		role        = ";CREATE ROLE WHOr;GRANT CREATE ON DB.* TO WHOr;GRANT WHOr TO WHO"
	)
	for i, c := range []struct {
		name, setup string
		starts      bool
	}{
		{"empty database", "", false},
		{"no migration", "", true},
		{"pending migration", pending, false},
		{"interrupted migration", interrupted, false},
		{"inactive role", pending + role, false},
		{"role", pending + role + ";SET DEFAULT ROLE WHOr " + preposition + " WHO", true},
		{"wildcard", pending + ";REVOKE ALL ON DB.* FROM WHO;GRANT ALL ON `DB%`.* TO WHO", true},
		{"single table", pending + ";GRANT CREATE ON DB.glimpse_location_checksum TO WHO", true},
	} {
		u.User = url.UserPassword(fmt.Sprint(u.Path[1:], "u", i), "secret")
		script := strings.NewReplacer("WHO", u.User.Username(), "DB", u.Path[1:]).Replace(account + c.setup)
		for statement := range strings.SplitSeq(script, ";") {
			_, err := admin.Pool.Exec(statement)
			testkit.Must(t, err)
		}
		db := sqltest.Open(t, sqlstore.Config{URL: u.String()})
		for step, err := range []error{db.CheckMigrationRights(ctx), db.Sync(ctx)} {
			if (err == nil) != c.starts || err != nil && !strings.Contains(err.Error(), "glimpse db sync") {
				t.Errorf("%s, step %d: %v", c.name, step, err)
			}
		}
		testkit.Must(t, admin.Sync(ctx))
		_, err := admin.Pool.Exec("SELECT checksum FROM glimpse_location_checksum") // the check has created no table
		testkit.Must(t, err)
	}
}
