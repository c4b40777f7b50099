package cachestore

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

const (
	// fastOrigin is the time of one request below which the window of a download suffices for 10 Gbit/s.
	fastOrigin = 25 * time.Millisecond
	// maxAsked bounds the chunks that a scout remembers.
	maxAsked = 4096
)

// scouts send the calls of Level.ReadAhead for the readers of this node. Each call is one request to the origin, and
// a chunk.Width for each store bounds the calls. The reader's node has the width, because the widths of many owners
// would add up. The owners measure the times, so a narrow link to the reader has no influence.
type scouts struct {
	store *Store

	mu       sync.Mutex
	byObject map[chunk.Object]*scout
	widths   map[string]*chunk.Width // by store
}

// scout works for all readers of one object.
type scout struct {
	level  *Level
	object chunk.Object
	width  *chunk.Width
	ctx    context.Context // ends with the last plan
	cancel context.CancelFunc

	plans   []*plan
	guests  *plan // one of plans, or nil
	asked   map[int]time.Time
	running int
	// isCold says that a call has met a slow origin. Until then, one call runs at a time, and covers a cached extent.
	isCold bool
	// room is the number of calls that the owners have accepted lately. With more calls, chance would decide which
	// chunks they fetch, and the reader would wait at each gap.
	room float64
}

// plan has the chunks that a download or the guests will read. scouts.mu guards it.
type plan struct {
	scout     *scout
	urgent    []int // come before next
	next, end int   // calls begin at these chunks
	limit     int   // no call includes this chunk
	budget    int   // chunks that may still be asked for
	until     time.Time

	alone   time.Duration // of the first request for guests
	crowded int           // later requests in a row that have only shared its rate
	isWide  bool          // the store has been many times faster for many requests
}

// addPlanLocked returns a plan without chunks. ctx only supplies values.
func (c *scouts) addPlanLocked(ctx context.Context, l *Level, o chunk.Object, limit int) *plan {
	sc := c.byObject[o]
	if sc == nil {
		if c.widths[o.OriginStore] == nil {
			c.widths[o.OriginStore] = new(chunk.Width)
		}
		sc = &scout{level: l, object: o, width: c.widths[o.OriginStore], asked: map[int]time.Time{}}
		sc.ctx, sc.cancel = c.store.newFetchContext(ctx)
		c.byObject[o], sc.room = sc, chunk.MaxWidth
	}
	p := &plan{scout: sc, limit: limit, budget: limit}
	sc.plans = append(sc.plans, p)
	return p
}

func (c *scouts) removePlan(p *plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sc := p.scout
	if sc.guests == p {
		sc.guests = nil
	}
	if sc.plans = slices.DeleteFunc(sc.plans, func(other *plan) bool { return other == p }); len(sc.plans) == 0 {
		sc.cancel()
		delete(c.byObject, sc.object)
	}
}

// dispatchLocked starts the calls that a width allows. The object with the fewest calls comes first. It also gets its
// share above the width, because the other calls may hang.
func (c *scouts) dispatchLocked(w *chunk.Width) {
	for {
		var best *plan
		active := 0
		for _, sc := range c.byObject {
			if sc.width != w {
				continue
			}
			p := sc.nextPlan()
			if p != nil || sc.running > 0 {
				active++
			}
			if p != nil && (best == nil || sc.running < best.scout.running) {
				best = p
			}
		}
		if best == nil || w.Running() >= w.Limit() && best.scout.running >= w.Limit()/active || !c.startLocked(best) {
			return
		}
	}
}

// nextPlan returns a plan whose first urgent chunk needs a call now, or nil.
func (sc *scout) nextPlan() *plan {
	if sc.running >= int(sc.room) || !sc.isCold && sc.running > 0 {
		return nil
	}
	now := time.Now()
	for _, p := range sc.plans {
		for p.budget > 0 && now.Before(p.until) && (len(p.urgent) > 0 || p.next < p.end) {
			if len(p.urgent) == 0 {
				p.urgent = append(p.urgent, p.next)
				p.next++
			}
			if p.needs(p.urgent[0]) {
				return p
			}
			p.urgent = p.urgent[1:]
		}
	}
	return nil
}

func (p *plan) needs(index int) bool {
	sc := p.scout
	return index < p.limit && time.Since(sc.asked[index]) > holdTime &&
		!sc.level.isArriving(sc.object, index) && !sc.level.store.IsResident(sc.object, index)
}

// isArriving reports whether another node has begun to send the range with a chunk. The owner may have evicted the
// chunk since, and a call would make it read the origin again.
func (l *Level) isArriving(o chunk.Object, index int) bool {
	l = l.fetchingLevel(o, index)
	defer l.lock()()
	f := l.fetches[l.store.resolveID(chunkID{o.Key, index})]
	if f == nil || l.class == classHome {
		return false
	}
	f.batch.mu.Lock()
	defer f.batch.mu.Unlock()
	return f.batch.fetches[0].received > 0
}

func (sc *scout) setAsked(first, end int, at time.Time) {
	if len(sc.asked) >= maxAsked { // a forgotten chunk only costs another call
		maps.DeleteFunc(sc.asked, func(i int, _ time.Time) bool { return max(i-first, first-i) > maxAsked/4 })
	}
	for i := first; i < end; i++ {
		sc.asked[i] = at
	}
}

// startLocked returns false if the store is closing.
func (c *scouts) startLocked(p *plan) bool {
	sc, first := p.scout, p.urgent[0]
	end, extentEnd := first+1, c.store.extentEnd(sc.object, first)
	for end < min(first+chunk.AheadChunks, first+p.budget, extentEnd) && p.needs(end) {
		end++
	}
	sc.setAsked(first, end, time.Now())
	sc.running, p.budget = sc.running+1, p.budget-(end-first)
	request := sc.width.Begin()
	return c.store.startTask(func(context.Context) {
		a, _ := sc.level.ReadAhead(sc.ctx, sc.object, first, end-first) // the reader meets the error by itself
		c.mu.Lock()
		defer c.mu.Unlock()
		// Few nodes lead a storm. Each further one would take the load of the others as normal, and add its own.
		if a.IsShared && !sc.isCold {
			a = chunk.Ahead{}
		}
		request.Parallel = a.Parallel
		if sc.width.End(request, a.Took); a.IsThrottled {
			sc.width.SlowDown()
		}
		sc.running, sc.room, sc.isCold = sc.running-1, sc.room+0.125, sc.isCold || a.Took >= fastOrigin
		isFast := a.Took > 0 && !sc.isCold
		switch {
		case a.IsBusy:
			sc.room = float64(sc.running)
			sc.setAsked(first, end, time.Time{})
			p.urgent, p.budget = append([]int{first, end - 1}, p.urgent...), p.budget+end-first
		case p == sc.guests && (isFast || p.delaysGuests(a)):
			p.budget = 0
		case isFast || !a.HasMore:
			sc.setAsked(end, extentEnd, time.Now())
		}
		c.dispatchLocked(sc.width)
	})
}
