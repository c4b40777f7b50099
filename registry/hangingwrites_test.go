package registry_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry"
)

// waitingNodes lets each heartbeat wait, or else refuses it.
type waitingNodes struct {
	registry.Nodes
	refuses atomic.Bool
}

func (n *waitingNodes) SaveHeartbeat(ctx context.Context, _ registry.NodeRow) error {
	if !n.refuses.Load() {
		<-ctx.Done()
	}
	return errUnavailable
}

func (*waitingNodes) RemoveNode(context.Context, string, uint32) error { return nil }

func TestHeartbeatNoticesHangingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &waitingNodes{}
		h := registry.NewHeartbeat(nodes, func() registry.NodeRow { return registry.NodeRow{} }, slog.New(slog.DiscardHandler))
		go h.Run(t.Context())
		for i, want := range []bool{false, true, false} {
			if time.Sleep(15 * time.Second); h.Hangs() != want {
				t.Errorf("step %d: hangs is %v", i, h.Hangs())
			}
			nodes.refuses.Store(want)
		}
	})
}
