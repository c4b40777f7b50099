package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestNameOfStoppedNodeStaysWhileItHasFiles(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		_, err := db.pool.ExecContext(t.Context(), "INSERT INTO glimpse_location_node (location_id, node) VALUES (1, 'files')")
		testkit.Must(t, err)
		for _, n := range [][2]string{{"files", "former"}, {"files", "n1"}, {"empty", "n2"}, {"new", "n3"}} {
			testkit.Must(t, db.Nodes.SaveNodeName(t.Context(), n[0], n[1]))
		}
		for id, want := range map[string]string{"files": "n1", "empty": "", "new": "n3"} {
			if name, err := db.Nodes.NodeName(t.Context(), id); err != nil || name != want {
				t.Errorf("%s: %q, %v", id, name, err)
			}
		}
	})
}
