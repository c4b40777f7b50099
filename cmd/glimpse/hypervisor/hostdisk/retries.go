package hostdisk

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// firstRetryDelay doubles with each retry of a disk, up to maxRetryDelay. Reads continue within this time after an
	// outage.
	firstRetryDelay = 20 * time.Millisecond
	maxRetryDelay   = time.Second
	// With many failed regions, the delay is their share of roundTime, but at least minRoundDelay. So each of 300
	// regions gets an extra retry within a minute, and a disk makes at most 14 retries per second.
	roundTime     = 30 * time.Second
	minRoundDelay = 100 * time.Millisecond
	// maxFirstAttempts limits the reads of a disk that ask the nodes at the same time. Thousands of reads can wait for
	// the end of an outage. A lower limit would let the hanging reads of one guest stop the reads of cached blocks.
	maxFirstAttempts = 1024
	// regionBlocks is the number of aligned blocks that share a failure. A node can have some regions of an image in
	// its cache while the store is away, so one failure says nothing about the whole disk.
	regionBlocks = 16
	// priorityTime is how long background work yields to a request that gets no block.
	priorityTime = 5 * time.Second
)

// retries decides when the reads of a disk may ask the nodes. After a failure, each region gets one attempt. The reads
// of all failed regions then take turns, and the first success lets all of them continue. Every second retry is an
// extra one; see offerExtra. Regions also get a few attempts out of turn; see keepRechecking.
type retries struct {
	attempts chan struct{} // has an element for each read that makes its first attempt
	turn     chan struct{} // full while a read waits for the time of the next retry
	failed   chan struct{} // wakes keepRechecking

	// Guarded by Disk.mu.
	reads   int                // that need a missing block
	regions map[uint32]*region // empty unless a request has failed
	delay   time.Duration      // between the last retry and the next one
	last    time.Time
	isExtra bool // the kind of the last retry
}

func newRetries() retries {
	return retries{
		attempts: make(chan struct{}, maxFirstAttempts), turn: make(chan struct{}, 1), regions: map[uint32]*region{},
		failed: make(chan struct{}, 1),
	}
}

// region is a part of a disk that has failed, or whose first attempt is running.
type region struct {
	failures int
	opened   chan struct{} // closed when the region leaves retries.regions
	added    time.Time
	offers   int           // of extra retries
	extra    chan struct{} // gives an extra retry to one of the waiting reads
	rechecks int
	isFree   bool // the next read may make a first attempt
}

func (r *retries) addRegion(number uint32) *region {
	if r.regions[number] == nil {
		r.regions[number] = &region{opened: make(chan struct{}), added: time.Now(), extra: make(chan struct{})}
	}
	return r.regions[number]
}

// offerExtra offers a retry to a region, and reports whether a read has taken it. Regions that have failed lately get
// most offers: if keepRechecking misses a short restart, a cached block must not queue behind all other reads.
func (r *retries) offerExtra() bool {
	now := time.Now()
	weight := func(g *region) float64 { return now.Sub(g.added).Seconds() * float64(g.offers+1) }
	g := slices.MinFunc(slices.Collect(maps.Values(r.regions)), func(a, b *region) int {
		return cmp.Compare(weight(a), weight(b))
	})
	g.offers++
	select {
	case g.extra <- struct{}{}:
		return true
	default:
		return false
	}
}

func (r *retries) openAll() {
	for _, g := range r.regions {
		close(g.opened)
	}
	clear(r.regions)
	r.delay = 0
}

// noteFailure lets the reads around a block wait for their turn.
func (d *Disk) noteFailure(block uint32, err error) {
	d.mu.Lock()
	isNeeded := d.retries.reads > 0
	if isNeeded {
		d.retries.addRegion(block/regionBlocks).failures++
	}
	d.mu.Unlock()
	if isNeeded {
		pause.Wake(d.retries.failed)
		d.warn("a read waits, because no node sends its blocks", err)
	}
}

// isFailing reports whether reads wait for a retry.
func (d *Disk) isFailing() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.retries.regions) > 0
}

// waiter is the place of one read in retries.
type waiter struct {
	disk       *Disk
	isCounted  bool // in retries.reads
	hasAttempt bool // an element of retries.attempts
	block      uint32
	// The read may ask for a block of this region until the region has more than these failures.
	region   *region
	failures int
}

// awaitTurn waits until the read may request a block.
func (w *waiter) awaitTurn(ctx context.Context, block uint32) error {
	r := &w.disk.retries
	for ctx.Err() == nil && w.disk.ctx.Err() == nil {
		g, isAllowed := w.enter(block)
		if isAllowed {
			return nil
		}
		queue, opened, extra := r.attempts, chan struct{}(nil), chan struct{}(nil)
		if g != nil {
			w.endAttempt()
			queue, opened, extra = r.turn, g.opened, g.extra
		}
		select {
		case queue <- struct{}{}:
			w.hasAttempt = g == nil
			if g != nil {
				for isPassedOn := true; isPassedOn; {
					isPassedOn = w.awaitRetry(ctx, g)
				}
				<-r.turn
			}
		case <-extra:
			w.disk.mu.Lock()
			w.region, w.failures = g, g.failures
			w.disk.mu.Unlock()
		case <-opened:
		case <-ctx.Done():
		case <-w.disk.ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return ErrClosed
}

// enter reports whether the read may request a block now. It returns the region if reads wait for it.
func (w *waiter) enter(block uint32) (_ *region, isAllowed bool) {
	w.disk.mu.Lock()
	defer w.disk.mu.Unlock()
	r := &w.disk.retries
	if !w.isCounted {
		w.isCounted = true
		r.reads++
	} else if block != w.block {
		w.leaveRegionLocked(true)
	}
	w.block = block
	g := r.regions[block/regionBlocks]
	if g != nil && !g.isFree {
		return g, g == w.region && g.failures == w.failures
	}
	if w.hasAttempt && len(r.regions) > 0 {
		g = r.addRegion(block / regionBlocks)
		w.region, w.failures, g.isFree = g, g.failures, false
	}
	return nil, w.hasAttempt
}

// awaitRetry waits for the time of the next retry, and gives this retry to the read, unless another read takes it as
// an extra one. The next turn does not wait for the answer, because the request can hang.
func (w *waiter) awaitRetry(ctx context.Context, g *region) (isPassedOn bool) {
	d, r := w.disk, &w.disk.retries
	d.mu.Lock()
	due := r.last.Add(jitter(max(r.delay, firstRetryDelay)))
	d.mu.Unlock()
	ctx, cancel := context.WithDeadline(ctx, due)
	defer cancel()
	_ = pause.Until(ctx, g.opened) // the caller notices what has happened
	d.mu.Lock()
	defer d.mu.Unlock()
	if r.regions[w.block/regionBlocks] != g {
		return false
	}
	share := max(roundTime/time.Duration(len(r.regions)), minRoundDelay)
	r.last, r.delay = time.Now(), pause.Double(r.delay, firstRetryDelay, min(maxRetryDelay, share))
	r.isExtra = !r.isExtra
	if r.isExtra && r.offerExtra() {
		return true
	}
	w.region, w.failures = g, g.failures
	return false
}

// leaveRegionLocked tells the other reads whether this one has got an answer for its block.
func (w *waiter) leaveRegionLocked(isAnswered bool) {
	r, g := &w.disk.retries, w.region
	w.region = nil
	switch {
	case g == nil || r.regions[w.block/regionBlocks] != g:
	case g.failures == 0:
		close(g.opened)
		delete(r.regions, w.block/regionBlocks)
	case isAnswered:
		r.openAll()
	}
}

func (w *waiter) endAttempt() {
	if w.hasAttempt {
		w.hasAttempt = false
		<-w.disk.retries.attempts
	}
}

// end ends the read.
func (w *waiter) end(isAnswered bool) {
	if !w.isCounted {
		return
	}
	w.endAttempt()
	w.disk.mu.Lock()
	defer w.disk.mu.Unlock()
	w.leaveRegionLocked(isAnswered)
	r := &w.disk.retries
	r.reads--
	if r.reads == 0 {
		r.openAll()
	}
}
