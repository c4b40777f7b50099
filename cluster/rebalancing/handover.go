package rebalancing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"
)

// maxCheckedChunks limits the work for one page.
const maxCheckedChunks = 1 << 16

// ListObjects returns the cached chunks that the requesting node owns according to this
// node's placement. It returns chunk.ErrUnavailable if the placement does not contain the
// node yet.
func (r *Rebalancer) ListObjects(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	current := r.config.Members.Placement()
	requester, ok := current.Node(q.From)
	if !ok {
		//mutate:replace TestPassIsIncompleteUntilPlacementsAgree unknownNodeError(q.From) => nil
		return cluster.InventoryPage{}, unknownNodeError(q.From)
	}
	objects := r.config.Cache.Objects()
	slices.SortFunc(objects, func(a, b chunk.Object) int { return strings.Compare(string(a.Key), string(b.Key)) })
	from, _ := slices.BinarySearchFunc(objects, q.After.Key, func(o chunk.Object, k chunk.Key) int { return strings.Compare(string(o.Key), string(k)) })
	p := pageBuilder{budget: transport.NewPageBudget()}
	for _, o := range objects[from:] {
		index := 0
		if o.Key == q.After.Key {
			index = q.After.Index
		}
		owned := func(extent int) bool { return r.ownsExtent(current, requester, q.Owner, o, extent) }
		if !r.addObject(&p, o, index, owned) || ctx.Err() != nil {
			break
		}
	}
	for i, cached := range p.page.Objects {
		//mutate:replace bench/sim.TestDrainMovesPopularImagesIntoFullDisks r.config.Cache.PurposeOf(cached.Object) => cached.Object.Purpose
		p.page.Objects[i].Object.Purpose = r.config.Cache.PurposeOf(cached.Object)
	}
	return p.page, ctx.Err()
}

// pageBuilder builds one page of an inventory.
type pageBuilder struct {
	page    cluster.InventoryPage
	budget  transport.PageBudget
	checked int
}

// addObject adds the cached chunks of an object, beginning at index. If the page is full, it
// sets the position of the next page and returns false.
func (r *Rebalancer) addObject(p *pageBuilder, o chunk.Object, index int, owned func(extent int) bool) bool {
	g := r.config.Geometry
	for first, count := index, g.ChunkCount(o.Size); index < count; index++ {
		if (index == first || index%g.ChunksPerExtent == 0) && !owned(g.ExtentOf(index)) {
			index = (g.ExtentOf(index)+1)*g.ChunksPerExtent - 1
			continue
		}
		p.checked++
		if p.checked > maxCheckedChunks || r.config.Cache.IsResident(o, index) && !p.addChunk(o, index) {
			p.page.Next = cluster.Cursor{Key: o.Key, Index: index}
			return false
		}
	}
	return true
}

// addChunk returns false if the page is full.
func (p *pageBuilder) addChunk(o chunk.Object, index int) bool {
	last := len(p.page.Objects) - 1
	if last < 0 || p.page.Objects[last].Object.Key != o.Key {
		if !p.budget.ReserveObject(o) {
			return false
		}
		p.page.Objects = append(p.page.Objects, cluster.CachedObject{Object: o, Runs: []cluster.ChunkRun{{First: index, Count: 1}}})
		return true
	}
	cached := &p.page.Objects[last]
	if run := &cached.Runs[len(cached.Runs)-1]; run.First+run.Count == index {
		run.Count++
		return true
	}
	if !p.budget.ReserveRun() {
		return false
	}
	cached.Runs = append(cached.Runs, cluster.ChunkRun{First: index, Count: 1})
	return true
}

// HandOver asks the other nodes to copy the chunks of this node, which must be draining in
// the placement. It returns when they have all chunks that they own. When ctx ends, it
// returns an error and the transfers so far.
func (r *Rebalancer) HandOver(ctx context.Context) (total cluster.TransferStats, err error) {
	r.setStatus("handing over")
	defer r.setStatus("")
	var lastErr error
	for {
		current := r.config.Members.Placement()
		round, err := r.requestTakeOvers(ctx, current)
		if err == nil || ctx.Err() == nil {
			lastErr = err
		}
		total.Add(cluster.TransferStats{Chunks: round.Chunks, Bytes: round.Bytes})
		total.Remaining = round.Remaining
		r.setStatus(fmt.Sprintf("handing over: %d MiB sent", total.Bytes>>20))
		if err == nil && round.Remaining == 0 && placement.SameOwnership(current, r.config.Members.Placement()) {
			return total, nil
		}
		if pause.For(ctx, retryInterval) != nil {
			return total, errors.Join(context.Cause(ctx), lastErr)
		}
	}
}

// requestTakeOvers asks all nodes in parallel to copy their chunks from this node.
func (r *Rebalancer) requestTakeOvers(ctx context.Context, current *placement.Map) (total cluster.TransferStats, err error) {
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex // guards total and errs
		errs []error
	)
	self := r.config.Members.Self()
	for _, n := range current.Nodes() {
		if n.ID == self.ID || n.Role == placement.Client || n.State == placement.Draining {
			continue
		}
		wg.Go(func() {
			stats, err := r.config.Peers.RequestTakeOver(ctx, n)
			mu.Lock()
			defer mu.Unlock()
			if stats.Chunks > 0 {
				r.handedOver.Add(stats.Bytes)
				r.config.Log.InfoContext(ctx, "handed over extents", "node", n.ID, "name", n.Name, "chunks", stats.Chunks, "bytes", stats.Bytes, "left", stats.Remaining)
			}
			total.Add(stats)
			if err != nil {
				errs = append(errs, fmt.Errorf("node %s: %w", n.ID, err))
			}
		})
	}
	wg.Wait()
	return total, errors.Join(errs...)
}
