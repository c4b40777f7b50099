package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTimeoutsInARowShowHangingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var w writeWatch
		steps := "hhohhehhhho" // a write hangs, is ok, or gets an error
		began, step := time.Now(), 0
		w.run(ctx, func(ctx context.Context) error {
			if want := step == 9 || step == 10; w.hangs() != want {
				t.Errorf("before step %d, after %s: hangs is %v", step, time.Since(began), w.hangs())
			}
			if step++; step > len(steps) {
				cancel()
				return nil
			}
			if steps[step-1] == 'h' {
				<-ctx.Done()
			}
			return map[byte]error{'h': ctx.Err(), 'e': errors.New("refused")}[steps[step-1]]
		})
	})
}
