package hashing

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// hashAtOnce simulates several uploads with three hashing goroutines each. It returns the maximum
// number of goroutines that hashed at the same time.
func hashAtOnce(t *testing.T, processors, uploads int) (most int32) {
	synctest.Test(t, func(*testing.T) {
		l := NewLimit(processors)
		l.jobs.Store(int64(uploads))
		var mu sync.Mutex
		var running int32
		var wg sync.WaitGroup
		for range 3 * uploads {
			wg.Go(func() {
				for range 5 {
					l.Run(func() {
						mu.Lock()
						running++
						most = max(most, running)
						mu.Unlock()
						time.Sleep(time.Millisecond) // all permitted goroutines run now
						mu.Lock()
						running--
						mu.Unlock()
					})
				}
			})
		}
		wg.Wait()
	})
	return most
}

func TestParallelHashingLeavesOneProcessorFree(t *testing.T) {
	for _, c := range []struct{ processors, uploads, want int }{
		{1, 1, 1}, {1, 100, 1}, {2, 1, 2}, {2, 2, 1}, {2, 100, 1}, {3, 1, 3}, {3, 2, 2}, {8, 1, 3}, {8, 100, 7},
	} {
		if got := hashAtOnce(t, c.processors, c.uploads); got != int32(c.want) {
			t.Errorf("%d processors, %d uploads: %d goroutines hash at once, want %d", c.processors, c.uploads, got, c.want)
		}
	}
}
