package rebalancing

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"
)

// collectDemand learns from all nodes of the zone which extents need a second copy on this node. It
// returns the number of requests.
func (p *Replicator) collectDemand(ctx context.Context, current *placement.Map, self placement.Node) (requests int) {
	if self.Role != placement.Member || self.State == placement.Draining {
		return 0
	}
	p.addDemand(p.config.Popular())
	p.addDemand(p.config.Pinned())
	for _, n := range current.Nodes() {
		// Clients are too many to be asked. The owners know which extents they read.
		if n.ID == self.ID || n.Zone != self.Zone || n.Role != placement.Member {
			continue
		}
		requests++
		if err := p.collectFrom(ctx, n, self); err != nil {
			// A failed node leaves the placement soon, which starts a new pass.
			p.config.Log.DebugContext(ctx, "a node did not list its popular extents", "node", n.ID, "name", n.Name, "error", err)
		}
	}
	return requests
}

func (p *Replicator) collectFrom(ctx context.Context, n, self placement.Node) error {
	q := cluster.InventoryRequest{From: self.ID, Geometry: p.config.Geometry, Owner: cluster.ZoneOwner}
	for {
		if err := pause.ForRequest(ctx); err != nil {
			return err
		}
		page, err := p.config.Peers.ListPopular(ctx, n, q)
		if err != nil {
			return err
		}
		var extents []cluster.Extent
		for _, popular := range page.Objects {
			for _, run := range popular.Runs {
				for e := p.config.Geometry.ExtentOf(run.First); e <= p.config.Geometry.ExtentOf(run.First+run.Count-1); e++ {
					extents = append(extents, cluster.Extent{Object: popular.Object, Index: e})
				}
			}
		}
		p.addDemand(extents)
		if page.Next == (cluster.Cursor{}) {
			return nil
		}
		q.After = page.Next
	}
}

// addDemand remembers extents, also those of which another node keeps the second copy.
func (p *Replicator) addDemand(extents []cluster.Extent) {
	until := time.Now().Add(demandTTL)
	p.mu.Lock()
	defer p.mu.Unlock()
	//mutate:delete TestSecondCopyIsEvictedWhenUnpopular
	maps.DeleteFunc(p.demand, func(_ extentID, d *demand) bool { return time.Now().After(d.until) })
	for _, e := range extents {
		id := extentID{e.Object.Key, e.Index}
		d := p.demand[id]
		if d == nil {
			if len(p.demand) >= maxDemand {
				return
			}
			d = &demand{Extent: e}
			p.demand[id] = d
		}
		d.until = until
	}
}

// listDemand returns the popular extents of which a node keeps the second copy, in the order of their
// keys and positions.
func (p *Replicator) listDemand(current *placement.Map, n placement.Node) []*demand {
	p.mu.Lock()
	all := slices.Collect(maps.Values(p.demand))
	p.mu.Unlock()
	all = slices.DeleteFunc(all, func(d *demand) bool { return !KeepsCopy(current, n, d.Object, d.Index) })
	slices.SortFunc(all, func(a, b *demand) int {
		return cmp.Or(strings.Compare(string(a.Object.Key), string(b.Object.Key)), cmp.Compare(a.Index, b.Index))
	})
	return all
}

// ListPopular returns the popular extents of which the requesting node keeps the second copy. The
// page contains all their chunks, cached or not.
func (p *Replicator) ListPopular(_ context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	current := p.config.Members.Placement()
	requester, ok := current.Node(q.From)
	if !ok {
		return cluster.InventoryPage{}, unknownNodeError(q.From)
	}
	//mutate:delete TestCopiesOfOtherNodesAreIndependent
	p.addDemand(p.config.Popular())
	b := pageBuilder{budget: transport.NewPageBudget()}
	for _, d := range p.listDemand(current, requester) {
		for i, end := p.chunksOf(d.Extent); i < end; i++ {
			at := cluster.Cursor{Key: d.Object.Key, Index: i}
			if !at.Less(q.After) && !b.addChunk(d.Object, i) {
				b.page.Next = at
				return b.page, nil
			}
		}
	}
	return b.page, nil
}
