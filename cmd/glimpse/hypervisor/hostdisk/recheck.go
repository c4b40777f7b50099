package hostdisk

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// watchInterval is the pause between two questions for the nodes while reads wait. While nodes answer, the pause
	// grows to a watchShare of the time since the last region has failed for the first time.
	watchInterval = 400 * time.Millisecond
	watchShare    = 100
	// watchedNodes limits the nodes that get the question. They know about the others, but notice a crash only later.
	watchedNodes = 3
	// maxRechecks limits the attempts that a region gets out of turn, because a node can come and go for a long time.
	maxRechecks = 6
)

// keepRechecking watches the nodes while reads wait, until the disk closes.
//
// A failed request does not tell whether the node lacks the block or is restarting: a load balancer answers 503 in both
// cases. A cached block must not queue behind all reads that need an absent store. So a region gets an attempt out of
// turn when a node has answered after the region's first failure, and again when a node has returned.
func (d *Disk) keepRechecking() {
	for pause.Until(d.ctx, d.retries.failed) == nil {
		var known []string
		var asked time.Time
		for d.isFailing() && d.ctx.Err() == nil {
			if failed, age := d.listFailedRegions(); len(known) == 0 || time.Since(asked) >= age/watchShare {
				states := d.store.config.Source.ListNodeStates(d.ctx)
				isNew := func(state string) bool { return !slices.Contains(known, state) }
				if len(states) > 0 {
					d.recheck(failed, slices.ContainsFunc(states, isNew))
				}
				known, asked = states, time.Now()
			}
			_ = pause.For(d.ctx, watchInterval) // the loop ends with the context
		}
	}
}

// listFailedRegions also returns the age of the youngest one.
func (d *Disk) listFailedRegions() (failed map[uint32]*region, age time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	failed, age = maps.Clone(d.retries.regions), time.Hour
	maps.DeleteFunc(failed, func(_ uint32, g *region) bool { return g.failures == 0 })
	for _, g := range failed {
		age = min(age, time.Since(g.added))
	}
	return failed, age
}

// recheck gives another first attempt to regions that had failed before a node answered.
func (d *Disk) recheck(failed map[uint32]*region, hasNodeReturned bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &d.retries
	for n, g := range failed {
		if r.regions[n] != g || g.rechecks == maxRechecks || g.rechecks > 0 && !hasNodeReturned {
			continue
		}
		close(g.opened)
		delete(r.regions, n)
		next := r.addRegion(n)
		next.added, next.offers, next.rechecks, next.isFree = g.added, g.offers, g.rechecks+1, true
	}
}

// ListNodeStates implements Source. It asks the nearest nodes, also those that requests avoid: a dead node must stay
// absent from the result until it returns.
func (n *Nodes) ListNodeStates(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	s, err := n.Session(ctx)
	if err != nil {
		return nil
	}
	n.mu.Lock()
	nearest := slices.Clone(n.nodes[:min(len(n.nodes), watchedNodes)])
	n.mu.Unlock()
	lists := make([][]string, len(nearest))
	var questions sync.WaitGroup
	for i, to := range nearest {
		questions.Go(func() {
			if states, err := s.ListNodeStates(ctx, to.URL); err == nil {
				lists[i] = append(states, to.URL)
			}
		})
	}
	questions.Wait()
	return slices.Concat(lists...)
}
