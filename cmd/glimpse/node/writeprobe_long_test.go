//go:build long

package node

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// The backup lock holds all commits of the server, as a full binary log does. So the test is not parallel.
func TestIdleSingleNodeNoticesHeldCommits(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	n := startNode(t, discardLog(), "registry.url="+db.URL)
	testkit.Must(t, n.probeWrite(t.Context()))
	var rows int
	testkit.Must(t, db.Pool.QueryRow("SELECT COUNT(*) FROM glimpse_setting WHERE name LIKE 'write%'").Scan(&rows))
	if rows > 0 {
		t.Error("the probe has left a row")
	}
	session, err := db.Pool.Conn(t.Context())
	testkit.Must(t, err)
	defer session.Close()
	run := func(statement string) {
		_, err := session.ExecContext(t.Context(), statement)
		testkit.Must(t, err)
	}
	run("SET wait_timeout = 3600")
	run("BACKUP STAGE START")
	run("BACKUP STAGE BLOCK_COMMIT")
	testkit.WaitUntil(t, "a probe hangs", func() bool { return n.writes.timeouts.Load() > 0 })
	n.waitFor("ops/metrics", 200, `glimpse_problems{kind="database_refuses"} 1`)
	run("BACKUP STAGE END")
	n.waitFor("ops/metrics", 200, `glimpse_problems{kind="database_refuses"} 0`)
}
