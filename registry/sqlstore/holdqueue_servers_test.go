//go:build servers

package sqlstore

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// Many hosts place holds while another transaction has locked the image. Two transactions are enough for them.
func TestHostsPlaceHoldsTogether(t *testing.T) { dbtest.RunOnServers(t, testHostsPlaceHoldsTogether) }

func testHostsPlaceHoldsTogether(t *testing.T, url string) {
	const hosts = 100
	var transactions atomic.Int32
	db := openSyncedDB(t, Config{URL: url, Observe: func(op string, _ time.Duration) {
		if op == "hold image" {
			transactions.Add(1)
		}
	}})
	m := dbtest.NewQueuedImage()
	m.Status = image.Active
	m = dbtest.CreateImage(t, db.Registry, m)
	var calls sync.WaitGroup
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
		if _, err := w.lockRow(m.ID); err != nil {
			return err
		}
		for i := range hosts {
			calls.Go(func() {
				if err := db.Disks.HoldImage(t.Context(), m.ID, fmt.Sprint("host ", i), false); err != nil {
					t.Error(err)
				}
			})
		}
		for queued := 0; queued < hosts-1; time.Sleep(time.Millisecond) { // the first call may have begun alone
			db.Disks.holds.mu.Lock()
			if b := db.Disks.holds.latest[holdKey{m.ID, false}]; b != nil {
				queued = len(b.hosts)
			}
			db.Disks.holds.mu.Unlock()
		}
		return nil
	}))
	calls.Wait()
	if n := transactions.Load(); n > 2 {
		t.Errorf("%d transactions", n)
	}
	held, err := engine.QueryStrings(t.Context(), db.pool, "SELECT host FROM glimpse_holds WHERE image_id = ?", m.ID)
	testkit.Must(t, err)
	if len(held) != hosts {
		t.Errorf("%d hosts hold the image", len(held))
	}
}
