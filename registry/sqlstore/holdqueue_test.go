package sqlstore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// Many hosts place holds while another transaction has locked the image. Two transactions are enough for them.
func TestHostsPlaceHoldsTogether(t *testing.T) {
	const hosts = 100
	var transactions atomic.Int32
	db := openSyncedDB(t, Config{URL: testenv.MariaDB(t), Observe: func(op string, _ time.Duration) {
		if op == "hold image" {
			transactions.Add(1)
		}
	}})
	m := newQueuedImage()
	m.Status = image.Active
	m = createImage(t, db, m)
	var calls sync.WaitGroup
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
		if _, err := w.lockRow(m.ID); err != nil {
			return err
		}
		for i := range hosts {
			calls.Go(func() {
				if err := db.HoldImage(t.Context(), m.ID, fmt.Sprint("host ", i), false); err != nil {
					t.Error(err)
				}
			})
		}
		for queued := 0; queued < hosts-1; time.Sleep(time.Millisecond) { // the first call may have begun alone
			db.holds.mu.Lock()
			if b := db.holds.latest[holdKey{m.ID, false}]; b != nil {
				queued = len(b.hosts)
			}
			db.holds.mu.Unlock()
		}
		return nil
	}))
	calls.Wait()
	if n := transactions.Load(); n > 2 {
		t.Errorf("%d transactions", n)
	}
	held, err := queryStrings(t.Context(), db.pool, "SELECT host FROM glimpse_holds WHERE image_id = ?", m.ID)
	testkit.Must(t, err)
	if len(held) != hosts {
		t.Errorf("%d hosts hold the image", len(held))
	}
}

// A transaction for thousands of hosts would exceed its time limit, again and again.
func TestHoldsAreDividedIntoTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q holdQueue
		var calls sync.WaitGroup
		var placed atomic.Int32
		queued := make(chan struct{})
		for range 2*maxHoldBatch + 2 {
			calls.Go(func() {
				if err := q.add(t.Context(), holdKey{}, "host", func(_ context.Context, hosts []string) []error {
					<-queued
					if placed.Add(int32(len(hosts))); len(hosts) > maxHoldBatch {
						t.Errorf("a transaction with %d hosts", len(hosts))
					}
					return make([]error, len(hosts))
				}); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		close(queued)
		calls.Wait()
		if n := placed.Load(); n != 2*maxHoldBatch+2 {
			t.Errorf("%d holds", n)
		}
	})
}
