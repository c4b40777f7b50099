package routing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// cutPeers lets a node join a chain, and ends that request with an error after a second. Other requests reach no node.
type cutPeers struct {
	cluster.Peers
	first error
}

func (p cutPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	if q.Chain.Fetch == 0 {
		return nil, cluster.ErrUnreachable
	}
	if st, err := p.Peers.OpenRange(ctx, at, q, off, n); err == nil {
		defer st.Close()
	}
	time.Sleep(time.Second)
	return nil, p.first
}

// The relay is the next candidate, and reaches neither the owner nor the store.
func TestErrorOfRelayStaysWithRelay(t *testing.T) {
	for _, first := range []error{cluster.ErrUnreachable, chunk.ErrCorrected} {
		t.Log("the first error:", first)
		synctest.Test(t, func(t *testing.T) {
			c := newLinkedCluster(t, 1, members(3, "a"))
			c.withoutBackups()
			c.members = placement.New(c.members, nil).Candidates("a", c.object().Key, 0, 3)
			relay := c.nodes[c.members[1].ID].r
			relay.cfg.Peers, relay.cfg.Origin = cutPeers{relay.cfg.Peers, first}, brokenStore{}
			c.timeStorm(1, c.members[1].ID)
		})
	}
}

type brokenStore struct{}

func (brokenStore) OpenRange(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
	return nil, chunk.ErrUnavailable
}
