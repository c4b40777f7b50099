package cachestore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

const (
	// A download is planned as far ahead as it has come, plus firstDistance chunks. With the data in the buffers of its
	// connection, a client that leaves has then cost the origin at most twice its bytes, plus 64 MiB.
	firstDistance = 10
	// horizon limits a plan to the chunks that the download reaches well before their holds end.
	horizon = holdTime / 3
	// maxZeros is the number of chunks of zeros that a plan looks across.
	maxZeros = 512
	// guestPause is the time without reads after which the guests count as gone.
	guestPause = 5 * time.Second
	// guestNeighbours is the number of chunks after a miss that come before the rest of the image.
	guestNeighbours = 4
)

// planAhead updates the plan of a download, once for each chunk. A download gets its plan at its first miss.
func (w *readAheadWindow) planAhead(index int) {
	r, s, c := w.reader, w.reader.store, w.reader.store.scouts
	if c == nil || r.internal || index < w.planned {
		return
	}
	if w.plan == nil && (r.current.fetch == nil || w.lastIndex()-index <= s.readAhead) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.planned = index + 1; w.plan == nil {
		w.plan = c.addPlanLocked(r.ctx, r.level, r.object, w.lastIndex()+1)
		w.planBegan, w.planFirst = time.Now(), index
	}
	p, passed := w.plan, index-w.planFirst
	reached := int(horizon/time.Second) * (passed + chunk.MinWidth) / max(int(time.Since(w.planBegan).Seconds()), 1)
	// Requests end in any order, so a third of the distance has arrived already.
	distance := min(passed+firstDistance, reached, p.scout.width.Limit()*chunk.AheadChunks*3/2)
	if !p.scout.isCold {
		distance = min(distance, s.readAhead)
	}
	last := min(p.limit, index+distance+maxZeros)
	for p.end = index; distance > 0 && p.end < last; p.end++ {
		if !s.isZero(chunkID{r.object.Key, p.end}) {
			distance--
		}
	}
	p.urgent = slices.DeleteFunc(p.urgent, func(i int) bool { return i < index })
	slices.Sort(p.urgent)
	p.next, p.until, p.scout.room = max(p.next, index), time.Now().Add(horizon), max(p.scout.room, chunk.MinWidth)
	c.dispatchLocked(p.scout.width)
}

// planForGuests notes the read of a guest. The first miss plans the whole object, up to half of the cache.
func (r *reader) planForGuests(isMiss bool) {
	s, c, order := r.store, r.store.scouts, chunk.GuestOf(r.ctx)
	if c == nil || order == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if sc := c.byObject[r.object]; sc == nil || sc.guests == nil {
		if !isMiss {
			return
		}
		p := c.addPlanLocked(r.ctx, r.level, r.object, s.geometry.ChunkCount(r.object.Size))
		p.scout.guests, p.end, p.budget = p, p.limit, s.pool.size()/2
		if s.usesDisk(r.object) {
			p.budget = max(p.budget, int(s.disk.tier.Stats().Limit/s.geometry.ChunkSize/2))
		}
		s.startTask(func(context.Context) { c.serveGuests(p, order) })
	}
	p := c.byObject[r.object].guests
	wasPaused := time.Now().After(p.until)
	if p.until = time.Now().Add(guestPause); !isMiss && !wasPaused {
		return
	}
	for i := r.current.index; i <= r.current.index+guestNeighbours && len(p.urgent) < maxAsked; i++ {
		p.urgent = append(p.urgent, i)
	}
	p.scout.room = max(p.scout.room, chunk.MinWidth)
	c.dispatchLocked(p.scout.width)
}

// delaysGuests notes an answer, and reports whether the store is hardly faster for many requests than for one. Each
// miss of a guest would then wait for the data that is read ahead. The first request decides early, but hides the limit
// of a store that also answers late. The width then finds the limit. But the width also falls while this node's CPU is
// busy, so it can't end the plan in a store that has proven to be wide.
func (p *plan) delaysGuests(a chunk.Ahead) bool {
	const leastGain, provenGain, enough = 2, 12, 3
	if p.alone = cmp.Or(p.alone, a.Took); a.Took == 0 {
		return false
	}
	parallel := time.Duration(max(a.Parallel, p.scout.running+1, chunk.MinWidth))
	p.isWide = p.isWide || parallel*p.alone > provenGain*a.Took
	p.crowded++
	if parallel*p.alone > leastGain*a.Took && (p.isWide || !p.scout.width.IsNarrow()) {
		p.crowded = 0
	}
	return p.crowded >= enough
}

// serveGuests puts the known order first. It keeps the plan for some time, so that a pause does not renew the budget.
func (c *scouts) serveGuests(p *plan, order chunk.BootOrder) {
	defer c.removePlan(p)
	ctx, cancel := context.WithTimeout(p.scout.ctx, horizon)
	defer cancel()
	var first []int
	for _, off := range order(ctx) {
		first = append(first, c.store.geometry.ChunkIndex(off))
	}
	c.mu.Lock()
	p.urgent = append(slices.Compact(first), p.urgent...)
	c.dispatchLocked(p.scout.width)
	c.mu.Unlock()
	for left := holdTime; left > 0 && pause.For(p.scout.ctx, left) == nil; {
		c.mu.Lock()
		left = time.Until(p.until) + holdTime
		c.mu.Unlock()
	}
}
