package sqlstore

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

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
