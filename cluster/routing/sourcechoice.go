package routing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/registry/base/pause"
)

const (
	sourceCheckEvery = 250 * time.Millisecond
	// startTime is the wait for a first byte that says nothing about a store. A far owner first asks the database.
	startTime = 5 * time.Second
)

// sourceSteps is homeOwnerSteps, but for data in another zone it chooses among the copies. level is the level that fetches.
func (r *Router) sourceSteps(level cluster.OwnerKind, o chunk.Object, extent int) []step {
	steps := r.homeOwnerSteps(o, extent)
	if !r.choosesCopy(o) {
		return steps
	}
	open := func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		s := &choosingStream{r: r, ctx: ctx, level: level, first: o, extent: extent, end: off + n}
		s.pos.Store(off)
		if err := s.open(s.chooseAtStart()); err != nil {
			return nil, err
		}
		return s, nil
	}
	return []step{{open: open, others: func() []step { return expandAll(steps) }}}
}

func (r *Router) choosesCopy(o chunk.Object) bool {
	return r.copyFinder != nil && o.Key.IsContent() && o.OriginZone != "" && o.OriginZone != r.cfg.Members.Self().Zone
}

// choosingStream reads a range from the home owners of one copy at a time, and changes the copy as deliveries advises. The cache
// compares each chunk with the manifest, so the parts fit together.
type choosingStream struct {
	r      *Router
	ctx    context.Context
	level  cluster.OwnerKind
	first  chunk.Object // the copy that the reader has named
	extent int
	pos    atomic.Int64
	end    int64
	copies []chunk.StoredCopy // beginning with first; nil: not loaded. While a watcher runs, only the watcher uses the list.
	part   *sourcePart
}

// sourcePart is the read from one copy.
type sourcePart struct {
	object     chunk.Object
	stream     chunk.Stream
	cancel     context.CancelFunc
	isMeasured atomic.Bool
	watcher    sync.WaitGroup
	better     *chunk.Object // the result of the watcher
}

func (s *choosingStream) chooseAtStart() chunk.Object {
	//mutate:false TestEqualSourcesCostNothing
	if !s.r.deliveries.isInDoubt(s.first.OriginStore, 0) {
		return s.first
	}
	ctx, cancel := context.WithTimeout(s.ctx, rateWindow)
	defer cancel()
	if o := s.findBetter(ctx, s.first.OriginStore, false); o != nil {
		s.r.copyChanges.Add(1)
		return *o
	}
	return s.first
}

// open begins a part at the current position.
func (s *choosingStream) open(o chunk.Object) error {
	ctx, cancel := context.WithCancel(s.ctx)
	steps := s.r.homeOwnerSteps(o, s.extent)
	if o != s.first { // the first copy is better than a last resort
		steps = slices.DeleteFunc(steps, func(st step) bool { return st.others != nil })
	}
	if o != s.first || s.part != nil {
		ctx = chunk.WithBulk(ctx, false) // a second chain could lead to a follower of this fetch
	}
	p := &sourcePart{object: o, stream: closedStream{}, cancel: cancel}
	s.part = p
	p.watcher.Go(func() { s.watch(ctx, p) })
	stream, err := openFailoverStream(ctx, s.r, s.level, o, s.pos.Load(), s.end-s.pos.Load(), steps)
	if err != nil {
		return s.continueAfter(err)
	}
	p.stream = stream
	return nil
}

// continueAfter opens the next part after the current one has ended with an error, or returns the error.
func (s *choosingStream) continueAfter(err error) error {
	_ = s.Close() // it has failed already
	switch p := s.part; {
	case s.ctx.Err() != nil || errors.Is(err, chunk.ErrCorrected):
	case p.better != nil:
		s.r.copyChanges.Add(1)
		return s.open(*p.better)
	//mutate:false TestFailingSourceFailsNoRead
	case p.object != s.first:
		s.r.deliveries.avoid(p.object.OriginStore)
		return s.open(s.first)
	}
	return err
}

// watch cancels a part when another copy is ready. The part continues while the database and the other node answer.
func (s *choosingStream) watch(ctx context.Context, p *sourcePart) {
	store := p.object.OriginStore
	for began := time.Now(); pause.For(ctx, sourceCheckEvery) == nil; {
		s.measure(p, 0, time.Since(began) >= startTime)
		if left := s.end - s.pos.Load(); left == 0 || !s.r.deliveries.isInDoubt(store, left) {
			continue
		}
		//mutate:replace TestReadLeavesCrawlingSource s.findBetter(ctx, store, true) => nil
		if p.better = s.findBetter(ctx, store, true); p.better != nil {
			p.cancel()
			return
		}
		if s.copies != nil {
			s.prepareTrial(ctx, store)
		}
	}
}

// measure counts the bytes of a part, after a call with begin has started its clock.
func (s *choosingStream) measure(p *sourcePart, bytes int, begin bool) {
	if p.isMeasured.Load() {
		s.r.deliveries.record(p.object.OriginStore, bytes, 0)
	} else if begin && !p.isMeasured.Swap(true) {
		s.r.deliveries.record(p.object.OriginStore, 0, 1)
	}
}

// findBetter returns nil if the stream should read from the given store.
func (s *choosingStream) findBetter(ctx context.Context, store string, isRunning bool) *chunk.Object {
	if s.copies == nil {
		others, err := s.r.copyFinder.OtherCopies(ctx, s.first)
		if err != nil {
			return nil // the first copy works without the others
		}
		first := chunk.StoredCopy{Store: s.first.OriginStore, Resolve: func(context.Context) (chunk.Object, error) { return s.first, nil }}
		s.copies = append([]chunk.StoredCopy{first}, others...)
	}
	c, ok := s.r.deliveries.choose(s.copies, store, isRunning)
	if !ok {
		return nil
	}
	o, err := c.Resolve(ctx)
	if err == nil {
		o.Purpose = s.first.Purpose
		return &o
	}
	if ctx.Err() == nil {
		s.r.deliveries.avoid(c.Store)
	}
	return nil
}

// prepareTrial checks that the owner of an untried copy answers. So no stream waits for a site behind a firewall.
func (s *choosingStream) prepareTrial(ctx context.Context, store string) {
	c, ok := s.r.deliveries.beginTrial(s.copies, store)
	if !ok {
		return
	}
	o, err := c.Resolve(ctx)
	if err == nil {
		owners := s.r.askedOwners(s.r.cfg.Members.Placement(), cluster.HomeOwner, o, s.extent)
		//mutate:false TestUnreachableSourceDelaysNoRead
		if len(owners) > 0 && owners[0].ID != s.r.cfg.Members.Self().ID {
			o.Ref = "" // the owner then asks neither its store nor the database
			if _, err = s.r.cfg.Peers.Stat(ctx, owners[0], o); errors.Is(err, cluster.ErrUnresolved) {
				err = nil
			}
		}
	}
	if err != nil && ctx.Err() == nil {
		s.r.deliveries.avoid(c.Store)
	}
	s.r.deliveries.noteAnswer(c.Store, err == nil)
}

// Next implements chunk.Stream.
func (s *choosingStream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *choosingStream) NextInto(buf []byte) (chunk.Piece, error) {
	for {
		left := s.end - s.pos.Load()
		piece, err := chunk.NextInto(s.part.stream, buf)
		if err == nil || left == 0 {
			s.pos.Add(piece.Len)
			s.measure(s.part, len(piece.Data), left >= minMeasured)
			return piece, err
		}
		if err := s.continueAfter(err); err != nil {
			return chunk.Piece{}, err
		}
	}
}

// LastSender names the node that sent the last piece.
func (s *choosingStream) LastSender() chunk.Sender { return chunk.SenderOf(s.part.stream) }

// Close ends the current part. It must not run at the same time as Next.
func (s *choosingStream) Close() error {
	p := s.part
	err := p.stream.Close()
	p.stream = closedStream{}
	p.cancel()
	p.watcher.Wait()
	if p.isMeasured.Swap(false) {
		s.r.deliveries.record(p.object.OriginStore, 0, -1)
	}
	return err
}
