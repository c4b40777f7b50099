package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutsGrowWhileAnswersAreLate(t *testing.T) {
	for _, c := range []struct{ wait, pause, want time.Duration }{
		{200 * time.Millisecond, 0, time.Second},
		{375 * time.Millisecond, 0, 2 * time.Second},
		{900 * time.Millisecond, 0, 4 * time.Second},
		{900 * time.Millisecond, delayMemory, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := NewClient(ClientConfig{})
			defer p.Close()
			ctx, end := context.WithCancelCause(t.Context())
			late, silent := p.newStallTimer(time.Second, end), p.newStallTimer(time.Second, end)
			late.reset()
			time.Sleep(c.wait)
			late.heard()
			late.stop()
			time.Sleep(c.pause)
			began := time.Now()
			silent.reset()
			if <-ctx.Done(); time.Since(began) != c.want {
				t.Errorf("%+v: the timeout was %v", c, time.Since(began))
			}
		})
	}
}
