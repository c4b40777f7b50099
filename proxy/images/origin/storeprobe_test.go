package origin

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/registry"
)

func TestIdleNodeProbesItsStoreAndRepeatsNoRefusedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, logins := newGroup(t, nil), new(atomic.Int64)
		p := g.Health.NewStoreProbe(func(context.Context, time.Time, int) ([]registry.ImageLocation, error) {
			return []registry.ImageLocation{{Location: g.image.Locations[0]}}, nil
		})
		throttled := func(context.Context, int64) error { return backends.ErrSlowDown }
		refused := func(ctx context.Context, off int64) error { logins.Add(1); return refusal(ctx, off) }
		for i, trouble := range []trouble{silence, nil, delay(5 * time.Second), throttled, refused, refused} {
			g.views[0].set(trouble)
			if p.Run(t.Context()); p.Fails() != (i == 0) {
				t.Errorf("step %d: the store fails: %t", i, p.Fails())
			}
		}
		if logins.Load() != 1 {
			t.Errorf("%d logins", logins.Load())
		}
		_, _ = g.read(g.image)
		if time.Sleep(10 * time.Second); !p.Fails() {
			t.Error("refused reads don't count")
		}
	})
}
