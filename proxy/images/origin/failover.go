package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// failover holds the locations of one stream, and the order in which its goroutine tries them.
type failover struct {
	rd      *Reader
	ctx     context.Context // of the stream
	m       image.Image
	o       chunk.Object
	off, n  int64 // the range of the stream
	forPeer bool  // see OpenForPeer

	current     candidate
	queue       []candidate // not tried yet
	unavailable []candidate // did not answer the one request that they got
	changed     []candidate // refused the validator
	othersAdded bool        // the queue has got the other locations of the image, as far as it may
	loaded      bool        // verifier was loaded, or there is no manifest
	verifier    *verifier   // nil: no manifest proves the chunks
	last        error

	detour     detour
	detoured   []int64    // locations for which other nodes were asked
	needsOwner bool       // a node can't read for others, for example because it lacks the manifest
	better     *candidate // has answered while the current one was silent
}

// candidate is one location, and how it is read.
type candidate struct {
	Resolved
	node            string // another node that reads the store; "": this one
	validator       string
	ignoreValidator bool // the data may be another version; only a manifest shows that
	accepted        bool // the data with this validator is correct
	noRetries       bool // there are other locations
	compared        bool // see backends.WithCompared
	lastChance      bool // all locations have failed once
}

func (rd *Reader) newFailover(
	ctx context.Context, m image.Image, r Resolved, o chunk.Object, off, n int64, forPeer bool,
) *failover {
	f := &failover{rd: rd, ctx: ctx, m: m, o: o, off: off, n: n, forPeer: forPeer, othersAdded: forPeer}
	first := candidate{Resolved: r, validator: r.Object.Validator}
	if r.Object.Ref == o.Ref {
		first.validator = o.Validator
	}
	if !forPeer && (rd.health.hasJustFailed(r.LocationID) || rd.resolver.isLastResort(r.Store) ||
		rd.health.isSilent(r.Store, r.Locator)) {
		f.addOthers(r.LocationID)
	}
	f.queue = append(f.queue, first)
	// All locations can have just failed, each one with another chunk.
	slices.SortStableFunc(f.queue, func(a, b candidate) int { return f.wrongSince(a).Compare(f.wrongSince(b)) })
	return f
}

// storedChunk is a chunk at one location.
type storedChunk struct {
	locationID int64
	index      int
}

// wrongSince returns when a location has just sent a wrong first chunk of the stream, or the zero time.
func (f *failover) wrongSince(c candidate) time.Time {
	t, _ := f.rd.wrongChunks.Peek(storedChunk{c.LocationID, f.rd.geometry.ChunkIndex(f.off)})
	if time.Since(t) > failedFor {
		return time.Time{}
	}
	return t
}

// addOthers adds the other locations with the same size if a manifest proves their data, except those with bad data.
func (f *failover) addOthers(except int64) {
	others, errs := f.findOthers(f.ctx, except)
	f.queue, f.othersAdded = append(f.queue, others...), true
	for _, err := range errs {
		f.noteError(err)
	}
}

func (f *failover) findOthers(ctx context.Context, except int64) (others []candidate, errs []error) {
	if !f.hasManifest() {
		return nil, nil
	}
	for _, l := range f.rd.resolver.sortLocations(f.m) {
		if l.ID == except {
			continue
		}
		r, err := f.rd.resolver.ResolveLocation(ctx, f.m, l)
		switch {
		case err != nil:
			errs = append(errs, err)
		case r.Object.Size == f.o.Size:
			others = append(others, candidate{Resolved: r, validator: r.Object.Validator})
		}
	}
	return others, errs
}

// hasManifest reports whether a manifest proves the chunks. Only an image with several locations needs it.
func (f *failover) hasManifest() bool {
	if !f.loaded && f.o.Key.IsContent() && len(f.m.Locations) > 1 {
		f.verifier = f.rd.newVerifier(f.ctx, f.o, f.off, f.n)
	}
	f.loaded = true
	return f.verifier != nil
}

// hasOthers reports whether the stream could continue from another location.
func (f *failover) hasOthers() bool {
	return f.hasManifest() && len(f.rd.stores.ByWeight(f.m)) > 1
}

// isCacheFill reports whether the cache of this node compares the whole stream with a manifest. The cache asks for
// whole chunks, and accepts no chunk of a content key without its digest.
func (f *failover) isCacheFill() bool {
	size, end := f.rd.geometry.ChunkSize, f.off+f.n
	//mutate:replace TestOnlyCacheFillsWithManifestOmitConfirmation f.o.Key.IsContent() => true
	return f.o.Key.IsContent() && !f.forPeer && f.off%size == 0 && (end%size == 0 || end == f.o.Size)
}

// open reads from the first location that can be opened. Until all have failed, a silent store gets one request.
func (f *failover) open(off, n int64) (io.ReadCloser, error) {
	for {
		if len(f.queue) == 0 && !f.addCandidates() {
			return nil, f.finalError()
		}
		if f.queue[0].LocationID != f.current.LocationID {
			f.detour = detour{}
		}
		f.current, f.queue = f.queue[0], f.queue[1:]
		if !chunk.NeedsDigests(f.ctx) && !f.current.Object.InOwnFolder {
			return nil, chunk.ErrUnavailable // a stalled client would keep one of the store's max_streams
		}
		f.current.noRetries = !f.current.lastChance && f.hasOthers()
		f.current.compared = f.isCacheFill()
		r, err := f.openAttempt(f.current, off, n)
		if err == nil {
			return r, nil
		}
		if f.noteFailure(err); f.ctx.Err() != nil {
			return nil, f.last
		}
	}
}

// finalError sends the reader to the next home candidate if other nodes can read the store only as its owner.
func (f *failover) finalError() error {
	if f.needsOwner && f.detour.failed == 0 {
		return unresolved(f.last)
	}
	return f.last
}

// next continues at off after the current location has failed with err.
func (f *failover) next(err error, off, n int64) (io.ReadCloser, error) {
	if f.noteFailure(err); f.ctx.Err() != nil {
		return nil, f.last
	}
	return f.open(off, n)
}

// addCandidates finds more candidates when the queue is empty. First come the other locations of the image. Then come the stores
// that did not answer, now with retries. Last come the locations whose object has another validator. Such an object is read only
// if a manifest proves its chunks, or after a check of all its data.
func (f *failover) addCandidates() bool {
	if !f.othersAdded {
		f.addOthers(f.current.LocationID)
	}
	if len(f.queue) == 0 {
		for _, c := range f.unavailable {
			c.lastChance = true
			f.queue = append(f.queue, c)
		}
		f.unavailable = nil
	}
	if len(f.queue) == 0 {
		for _, c := range f.changed {
			ok := f.o.Key.IsContent()
			if c.ignoreValidator = ok; !ok {
				c, ok = f.rd.resolver.acceptChanged(f.ctx, f.m, c)
			}
			if ok {
				f.queue = append(f.queue, c)
			}
		}
		f.changed = nil
	}
	return len(f.queue) > 0
}

// noteError keeps the error that the stream returns if no location is left.
func (f *failover) noteError(err error) {
	f.last = cmp.Or(f.last, err)
	f.last = moreImportantError(f.last, err)
}

// noteFailure notes why the current location gives no more data, and whether to try it again later.
func (f *failover) noteFailure(err error) {
	err = fmt.Errorf("origin %s: %w", f.current.Store.ID, err)
	switch {
	case f.ctx.Err() != nil:
		f.noteError(err)
	case f.current.node != "":
		f.noteDetourFailure(err)
	case errors.Is(err, errOtherWay):
		f.addDetours()
		f.tryAgain()
	default:
		f.noteLocationFailure(err)
	}
	if b := f.better; b != nil {
		isBetter := func(c candidate) bool { return c.LocationID == b.LocationID && c.node == b.node }
		f.queue, f.better = append([]candidate{*b}, slices.DeleteFunc(f.queue, isBetter)...), nil
		f.unavailable = slices.DeleteFunc(f.unavailable, isBetter)
	}
}

// tryAgain gives the current location, which has not failed, one more attempt after all others.
func (f *failover) tryAgain() {
	if f.current.lastChance {
		f.noteError(backends.ErrUnavailable)
		return
	}
	f.unavailable = append(f.unavailable, f.current)
}

// noteLocationFailure notes an error of this node's own read.
func (f *failover) noteLocationFailure(err error) {
	f.noteError(err)
	if !isAnswer(err) {
		f.addDetours()
	}
	switch {
	case errors.Is(err, backends.ErrChanged) && !f.current.ignoreValidator && !f.current.accepted:
		f.changed = append(f.changed, f.current)
	case f.current.noRetries && (errors.Is(err, backends.ErrUnavailable) || errors.Is(err, io.ErrUnexpectedEOF)):
		f.unavailable = append(f.unavailable, f.current)
	}
	if errors.Is(err, backends.ErrNotFound) && f.rd.onMissing != nil {
		f.rd.onMissing(f.m.ID, f.current.LocationID)
	}
	f.rd.health.tryLater(f.m, f.current.Resolved, err)
}

// verify checks the stream's data, as the cache does. A location with a wrong chunk is tried last from now on.
func (f *failover) verify(off int64, b []byte) {
	if f.hasManifest() && chunk.NeedsDigests(f.ctx) && f.verifier.endsWrongChunk(off, b) {
		f.rd.wrongChunks.Add(storedChunk{f.current.LocationID, f.rd.geometry.ChunkIndex(off)}, time.Now())
		f.rd.health.tryLater(f.m, f.current.Resolved, chunk.ErrCorrupt)
	}
}

// openHere opens a location, unless its file is in the folder of another node.
func (rd *Reader) openHere(ctx context.Context, c candidate, o chunk.Object, off, n int64) (io.ReadCloser, error) {
	if c.Object.OriginNode != "" && c.Object.OriginNode != rd.nodeID {
		return nil, errOnOtherNode
	}
	r, err := c.open(ctx, o, off, n)
	return r, rd.resolver.missingHere(c.Store, err)
}

// open reads with the validator. With ignoreValidator it also reads a file that was restored from a
// backup and has the same size but another modification time. The manifest then proves every chunk.
func (c candidate) open(ctx context.Context, o chunk.Object, off, n int64) (io.ReadCloser, error) {
	store, validator := c.Store.Backend, c.validator
	if c.noRetries {
		store = backends.WithoutRetries(store)
	}
	if c.ignoreValidator {
		info, err := store.Stat(ctx, c.Locator)
		if err != nil {
			return nil, err
		}
		if info.Size != o.Size {
			return nil, fmt.Errorf("it has %d bytes, not %d: %w", info.Size, o.Size, backends.ErrChanged)
		}
		validator = "" // with several web servers, the next response can have yet another one
	}
	if c.compared {
		ctx = backends.WithCompared(ctx)
	}
	return store.Open(ctx, c.Locator, validator, off, n)
}

// verifier compares the chunks of a stream with the manifest of the object.
type verifier struct {
	geometry chunk.Geometry
	size     int64
	segments map[int]chunk.Segment

	digest blake3.Hasher // of the current chunk
	zeros  bool          // all bytes of the current chunk were zero
	pos    int64         // the next byte of the current chunk; -1: its beginning was not seen
}

// newVerifier loads the manifest of a range. It returns nil if a part of the manifest is missing.
func (rd *Reader) newVerifier(ctx context.Context, o chunk.Object, off, n int64) *verifier {
	g := rd.geometry
	v := &verifier{geometry: g, size: o.Size, segments: map[int]chunk.Segment{}, pos: -1}
	total := g.ChunkCount(o.Size)
	for i := g.ChunkIndex(off) / chunk.SegmentChunks; i <= g.ChunkIndex(off+n-1)/chunk.SegmentChunks; i++ {
		seg, err := rd.resolver.Segment(ctx, o.Key, i, total)
		if err != nil || seg == nil || !seg.IsComplete() {
			return nil
		}
		v.segments[i] = seg
	}
	return v
}

// endsWrongChunk takes the next bytes, within one chunk. It reports whether they complete one that differs from the
// manifest. It can't judge a chunk that is read in part.
func (v *verifier) endsWrongChunk(off int64, b []byte) bool {
	index := v.geometry.ChunkIndex(off)
	switch {
	case off == v.geometry.ChunkOffset(index):
		v.digest.Reset()
		v.zeros = true
	case off != v.pos:
		v.pos = -1
		return false
	}
	_, _ = v.digest.Write(b) // never fails
	v.zeros = v.zeros && chunk.IsZero(b)
	v.pos = off + int64(len(b))
	if v.pos < v.geometry.ChunkOffset(index)+v.geometry.ChunkLen(index, v.size) {
		return false
	}
	want, zero, _ := v.segments[index/chunk.SegmentChunks].Digest(index % chunk.SegmentChunks)
	if zero {
		return !v.zeros
	}
	return v.digest.Sum256() != want
}
