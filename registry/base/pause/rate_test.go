package pause

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func TestTransfersShareRateEqually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rate
		r.SetLimit(4 << 20)
		time.Sleep(time.Hour) // unused time gives no credit
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				buffer, sent := int64(32<<10)<<i, int64(0)
				for n := r.Portion(buffer); r.Wait(ctx, n) == nil; n = r.Portion(buffer) {
					sent += n
				}
				if share := float64(sent) / (2 << 20); share < 0.95 || share > 1.1 {
					t.Errorf("a transfer with a buffer of %d bytes gets %.2f of its share", buffer, share)
				}
			})
		}
		time.Sleep(time.Second)
		began := time.Now()
		if err := r.Wait(ctx, 64<<10); err != nil || time.Since(began) > 2*roundTime {
			t.Errorf("a small read waits for %v: %v", time.Since(began), err)
		}
		all.Wait()
	})
}

func TestNewLimitReachesWaitingTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, limit := range []int64{0, 1 << 30} {
			var r Rate
			r.SetLimit(1)
			testkit.Must(t, r.Wait(t.Context(), 1000))
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			if err := r.Wait(ended, 1); !errors.Is(err, context.Canceled) {
				t.Errorf("after the end of the context: %v", err)
			}
			began := time.Now()
			time.AfterFunc(time.Second, func() { r.SetLimit(limit) })
			if err := r.Wait(t.Context(), 1000); err != nil || time.Since(began) != time.Second {
				t.Errorf("limit %d: the wait takes %v: %v", limit, time.Since(began), err)
			}
		}
	})
}
