//go:build servers

package node

import (
	"os/exec"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// SQLite's locks must tell other programs that the node uses the database. Otherwise a program that reads
// the database deletes the log with the node's newest records when the program ends.
func TestSQLiteProgramsKeepTheRecordsOfARunningNode(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "sqlite3")
	n := testenv.Glimpse(t)
	n.Stop()
	n.Start()
	run := func(statement string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "sqlite3", "-cmd", ".timeout 20000", filepath.Join(n.Dir, "registry.db"), statement).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", statement, err, out)
		}
		return string(out)
	}
	c := nodetest.On(t, n.API)
	var ids []string
	for _, statement := range []string{"SELECT COUNT(*) FROM images", "VACUUM", ".backup " + filepath.Join(t.TempDir(), "copy.db"), "PRAGMA wal_checkpoint(TRUNCATE)"} {
		run(statement)
		ids = append(ids, c.Create("after "+statement, "raw"))
	}
	n.Kill()
	n.Start()
	for _, id := range ids {
		c.Show(id)
	}
	if result := run("PRAGMA integrity_check"); result != "ok\n" {
		t.Error(result)
	}
}
