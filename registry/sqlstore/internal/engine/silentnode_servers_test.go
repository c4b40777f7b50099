//go:build servers

package engine_test

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

// For the server, a site that is cut off looks like a transaction that sends nothing more.
func TestSilentNodeLosesItsLocks(t *testing.T) { dbtest.RunOnServers(t, testSilentNodeLosesItsLocks) }

func testSilentNodeLosesItsLocks(t *testing.T, url string) {
	_, dsn := dbtest.NewDatabaseProxy(t, url)
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dsn})
	m := dbtest.CreateImage(t, db, dbtest.NewQueuedImage())
	var otherErr error
	_, err := db.Update(t.Context(), m.ID, func(silent *image.Image) error {
		silent.MinDisk = 1
		for range 2 { // on a busy machine, the server may be late for the first request
			_, otherErr = db.Update(t.Context(), m.ID, func(m *image.Image) error { m.MinRAM = 2; return nil })
			if otherErr == nil {
				break
			}
		}
		return nil
	})
	testkit.Must(t, otherErr)
	if got := dbtest.GetImage(t, db, m.ID); image.KindOf(err) != image.Unavailable || got.MinDisk != 0 || got.MinRAM != 2 {
		t.Errorf("got %d and %d after %v", got.MinDisk, got.MinRAM, err)
	}
}
