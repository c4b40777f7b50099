package node

import (
	"database/sql"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

func TestRunningNodeAddsMissingIndex(t *testing.T) {
	const index = "glimpse_members_confirmed"
	file := filepath.Join(t.TempDir(), "registry.db")
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(60000)")
	testkit.Must(t, err)
	defer db.Close()
	startChanged(t, discardLog(), "", []string{"registry.url=sqlite:" + file}, Reload{}, func(n *Node) {
		_, err := db.Exec("DROP INDEX " + index)
		testkit.Must(t, err)
		n.work.indexDelay = 0
	})
	testkit.WaitUntil(t, "the index exists", func() (exists bool) {
		testkit.Must(t, db.QueryRow("SELECT COUNT(*) FROM sqlite_master WHERE name = ?", index).Scan(&exists))
		return exists
	})
}
