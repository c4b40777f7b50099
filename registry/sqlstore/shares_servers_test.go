//go:build servers

package sqlstore

import (
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestLockedImageLeavesConnectionsToOthers(t *testing.T) {
	const requests = 40
	db, ctx := openSyncedDB(t, Config{URL: testenv.MariaDB(t)}), t.Context()
	locked := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage()).ID
	free := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage()).ID
	change := func(id string) error {
		_, err := db.Images.Update(ctx, id, func(m *image.Image) error { m.MinDisk++; return nil })
		return err
	}
	stranger, err := db.pool.OpenSlowPool("BEGIN;\nUPDATE images SET min_ram = 1 WHERE id = '" + locked + "'")
	testkit.Must(t, err)
	defer stranger.Close() // after a failure, the lock would block the removal of the database
	testkit.Must(t, stranger.Ping())
	var slow sync.WaitGroup
	t.Cleanup(slow.Wait)
	for range requests {
		slow.Go(func() {
			if err := change(locked); err != nil {
				t.Error(err)
			}
		})
	}
	testkit.WaitUntil(t, "the other changes wait", func() bool { return db.shares.Waiting() == requests-2 })
	testkit.Must(t, change(free))
	stranger.Close()
	slow.Wait()
	if got := dbtest.GetImage(t, db.Registry, locked).MinDisk - dbtest.NewQueuedImage().MinDisk; got != requests {
		t.Errorf("%d changes are stored", got)
	}
}
