package hostdisk

import (
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry/pause"
)

const (
	// watchInterval is the longest pause between two questions for the nodes while reads wait.
	watchInterval = 500 * time.Millisecond
	// maxRechecks limits the attempts that a region gets out of turn, because a node can come and go for a long time.
	maxRechecks = 4
)

// keepRechecking watches the nodes while reads wait, until the disk closes.
//
// A failed request does not tell whether the node lacks the block or is restarting: a load balancer answers 503 in both
// cases. A cached block must not queue behind all reads that need an absent store. So a region gets an attempt out of
// turn when a node has answered after the region's first failure, and again when a node has returned.
func (d *Disk) keepRechecking() {
	for pause.Until(d.ctx, d.retries.failed) == nil {
		var known []string
		for wasSilent := false; d.isFailing() && d.ctx.Err() == nil; {
			failed := d.listFailedRegions()
			ctx, cancel := context.WithTimeout(d.ctx, findTimeout)
			members, err := d.store.config.Source.ListNodeStates(ctx)
			cancel()
			if err == nil {
				isNew := func(m string) bool { return !slices.Contains(known, m) }
				d.recheck(failed, wasSilent || slices.ContainsFunc(members, isNew))
				known = members
			}
			wasSilent = err != nil
			_ = pause.For(d.ctx, jitter(watchInterval)) // the loop ends with the context
		}
	}
}

func (d *Disk) listFailedRegions() map[uint32]*region {
	d.mu.Lock()
	defer d.mu.Unlock()
	failed := maps.Clone(d.retries.regions)
	maps.DeleteFunc(failed, func(_ uint32, g *region) bool { return g.failures == 0 })
	return failed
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
