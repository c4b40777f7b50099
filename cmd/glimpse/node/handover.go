package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/rebalancing"
	"glimpse/cluster/roster"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"
)

const (
	// rebalanceInterval is the time between two searches for extents that this node owns and lacks.
	rebalanceInterval = 2 * time.Second
	replicateInterval = 5 * time.Second // between two searches for missing second copies
	// discoveryTimeout limits the wait for other nodes at the start.
	discoveryTimeout = 5 * time.Second
	// defaultDrainTimeout limits the transfer of data during a drain.
	defaultDrainTimeout = time.Hour
)

// handover moves extents between nodes. newLevels sets the cache before the first request.
type handover struct {
	*rebalancing.Rebalancer
	*rebalancing.Replicator
	cache     *cachestore.Store
	roster    *roster.Roster
	transfers context.Context // cancelled when the node begins to leave the cluster
	limiter   pause.Limiter   // of the rebalancer, for transfers outside of its passes

	once           sync.Once
	drainRequested chan struct{} // closed by the first request to drain
	drainTimeout   time.Duration
}

// rebalancingCache writes moved extents through the zone level.
type rebalancingCache struct {
	*cachestore.Store
	zone *cachestore.Level
}

func (c rebalancingCache) FetchFrom(ctx context.Context, o chunk.Object, index int, from chunk.Source) error {
	return c.zone.FetchFrom(ctx, o, index, from)
}

// TakeOver fetches extents from another node. It stops when this node leaves the cluster.
func (h *handover) TakeOver(ctx context.Context, from string) (cluster.TransferStats, error) {
	h.roster.MarkDismissed(from) // only a drain sends this request
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.transfers, cancel)()
	return h.Rebalancer.TakeOver(pause.WithLimiter(ctx, h.limiter), from)
}

// WarmUp fetches the extents of this node from their previous owners.
func (h *handover) WarmUp(ctx context.Context) {
	h.Rebalancer.WarmUp(pause.WithLimiter(ctx, h.limiter))
}

// requestDrain starts the drain of the node. Later calls have no effect.
func (h *handover) requestDrain(within time.Duration) {
	h.once.Do(func() {
		h.drainTimeout = within
		close(h.drainRequested)
	})
}

// registerWarmUp adds the rebalancer and the replicator to r. run fetches the extents of this node from their previous
// owners, reports the node as ready and calls done. Then it repeats the search for missing extents. All the time, it
// keeps second copies of popular extents.
func (cl *clusterNode) registerWarmUp(ctx context.Context, r *periodic.Runner, log *slog.Logger, done func()) (run func()) {
	replicate := r.Register(ctx, periodic.Service{Name: "replicator", Interval: replicateInterval, Pass: func(ctx context.Context) (registry.Report, error) {
		s, err := cl.handover.KeepCopies(ctx)
		return registry.Report{Seen: s.Extents, Done: s.CopiedExtents, Kept: s.MissingExtents, Bytes: s.CopiedBytes}, err
	}})
	rebalance := r.Register(ctx, periodic.Service{Name: "rebalancer", Interval: rebalanceInterval, Pass: func(ctx context.Context) (registry.Report, error) {
		a, err := cl.handover.FetchOwned(ctx)
		return registry.Report{Seen: a.Chunks + a.Remaining, Done: a.Chunks, Kept: a.Remaining, Bytes: a.Bytes}, err
	}})
	return func() {
		cl.waitForPeers(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(replicate)
		cl.handover.WarmUp(ctx)
		if ctx.Err() == nil {
			cl.setState(ctx, placement.Ready, log)
			cl.heartbeat.Trigger()
		}
		done()
		rebalance()
	}
}

// waitForPeers waits for the first other node, if the configuration or the node table has one.
func (cl *clusterNode) waitForPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
	defer cancel()
	if others, err := cl.listGossipAddresses(ctx, cl.members.Self().ID); err == nil && len(others) == 0 && !cl.hasSeeds {
		return
	}
	for cl.members.NodeCount() < 2 {
		if pause.For(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

// handOverData tells the other nodes not to miss this draining node, and copies its cached extents to their new owners.
func (cl *clusterNode) handOverData(ctx context.Context, log *slog.Logger) {
	cl.roster.Dismiss(context.WithoutCancel(ctx), cl.members.Self().ID)
	ctx, cancel := context.WithTimeout(ctx, cl.handover.drainTimeout)
	defer cancel()
	begun := time.Now()
	a, err := cl.handover.HandOver(ctx)
	took := time.Since(begun).Round(time.Millisecond)
	if err != nil {
		log.Warn("the drain ended before all cached data was moved; other nodes read the rest from the image stores", "chunks", a.Chunks, "bytes", a.Bytes, "left", a.Remaining, "took", took, "error", err)
		return
	}
	log.Info("drained: all was handed over", "chunks", a.Chunks, "bytes", a.Bytes, "took", took)
}

// checkIsSelf returns an error for the name of another node, because a node can only drain itself.
func (cl *clusterNode) checkIsSelf(name string) error {
	self := cl.members.Self()
	if name == "" || name == self.ID || name == self.Name {
		return nil
	}
	for _, n := range cl.members.Placement().Nodes() {
		if n.ID == name || n.Name == name {
			return errors.New("this is node " + self.Name + ", and a node can only drain itself: run this command on the machine of " + name + " (its Image API is at " + n.API + "), or use --at")
		}
	}
	return errors.New("the cluster has no node " + name + "; glimpse cluster status lists the nodes")
}
