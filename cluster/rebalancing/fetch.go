package rebalancing

import (
	"cmp"
	"context"
	"errors"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// fetchFromNode copies all chunks that a node lists for this one.
func (r *Rebalancer) fetchFromNode(ctx context.Context, from placement.Node, kind cluster.OwnerKind) (total cluster.TransferStats, err error) {
	q := cluster.InventoryRequest{From: r.config.Members.Self().ID, Geometry: r.config.Geometry, Owner: kind}
	for {
		if err := pause.ForRequest(ctx); err != nil {
			return total, err
		}
		page, err := r.config.Peers.ListObjects(ctx, from, q)
		if err != nil {
			return total, err
		}
		for _, cached := range page.Objects {
			stats, err := r.fetchObject(ctx, from, kind, cached)
			total.Add(stats)
			if err != nil {
				return total, err
			}
		}
		if page.Next == (cluster.Cursor{}) {
			return total, nil
		}
		q.After = page.Next
	}
}

func (r *Rebalancer) fetchObject(ctx context.Context, from placement.Node, kind cluster.OwnerKind, cached cluster.CachedObject) (total cluster.TransferStats, err error) {
	o, inUse := r.config.ToLocalObject(ctx, cached.Object)
	//mutate:false TestStaleObjectsAreNotMoved
	if !inUse {
		return total, nil
	}
	o.Purpose = cmp.Or(cached.Object.Purpose, chunk.ForLater)
	for _, run := range cached.Runs {
		for i := run.First; i < run.First+run.Count; i++ {
			current, self, extent := r.config.Members.Placement(), r.config.Members.Self(), r.config.Geometry.ExtentOf(i)
			if !r.ownsExtent(current, self, kind, o, extent) {
				// Nodes with the same placement can disagree about a home owner, because one may not know the zone of the origin.
				//mutate:true TestUnknownZoneOfOriginDoesNotDelayWarmUp
				if kind == cluster.ZoneOwner {
					//mutate:delete TestPassIsIncompleteUntilPlacementsAgree
					total.Remaining++ // by the other node's placement, this node owns it: one placement is outdated
				}
				continue
			}
			stats, err := r.fetchChunk(ctx, from, kind, o, i)
			total.Add(stats)
			if err != nil {
				return total, err
			}
		}
	}
	return total, nil
}

// fetchChunk copies one chunk. It returns an error only if no more chunks can come from the
// node now.
func (r *Rebalancer) fetchChunk(ctx context.Context, from placement.Node, kind cluster.OwnerKind, o chunk.Object, index int) (cluster.TransferStats, error) {
	n, requested, err := r.copyChunk(ctx, from, kind, o, index)
	stats := cluster.TransferStats{Bytes: n}
	switch {
	case ctx.Err() != nil:
		return stats, context.Cause(ctx)
	case err == nil && requested:
		stats.Chunks = 1
	case err == nil:
	case errors.Is(err, cluster.ErrUnreachable):
		stats.Remaining = 1
		return stats, err
	case isWrongData(err) && errors.Is(err, chunk.ErrUnresolved): // the manifest is gone, as a day after the deletion of an image
	case isWrongData(err):
		r.config.Log.WarnContext(ctx, "a chunk was not copied: its digest is wrong or its object has changed", "node", from.ID, "key", o.Key, "index", index)
	default: // the node has evicted the chunk in the meantime, or one of the two is busy
		stats.Remaining = 1
	}
	return stats, nil
}

// isWrongData reports whether a repetition can't help, because the data itself is wrong.
func isWrongData(err error) bool {
	return errors.Is(err, chunk.ErrCorrupt) || errors.Is(err, chunk.ErrChanged)
}

// TakeOver copies the extents of this node from a node that asks for it. Only one call per
// node runs at a time.
func (r *Rebalancer) TakeOver(ctx context.Context, from string) (cluster.TransferStats, error) {
	n, ok := r.config.Members.Placement().Node(from)
	if !ok || !r.beginTakeOver(from) {
		return cluster.TransferStats{}, unknownNodeError(from)
	}
	defer r.endTakeOver(from)
	for _, kind := range []cluster.OwnerKind{cluster.ZoneOwner, cluster.HomeOwner} {
		if r.fetchesFrom(n, kind) {
			return r.fetchFromNode(ctx, n, kind)
		}
	}
	return cluster.TransferStats{}, nil
}

func (r *Rebalancer) beginTakeOver(from string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	//mutate:false TestOneTakeOverPerNode
	if r.takeOvers[from] {
		return false
	}
	r.takeOvers[from] = true
	return true
}

func (r *Rebalancer) endTakeOver(from string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.takeOvers, from)
}
