package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

const (
	// maxOtherReaders is the number of other nodes that try a read. A store that is down for all gets no more attempts.
	maxOtherReaders = 2
	// maxAskedNodes also counts the nodes that are unreachable, or refuse at once.
	maxAskedNodes = 6
)

// Peers are the nodes that can read a store in place of this one.
type Peers interface {
	// Readers returns up to n nodes that may read the store of an object, the best first. This node can be one. It does not block.
	Readers(o chunk.Object, extent, n int) []string
	// ReadThrough calls Reader.OpenForPeer on another node. The error is chunk.ErrNotResident if the node is
	// unreachable.
	ReadThrough(ctx context.Context, node string, o chunk.Object, off, n int64) (chunk.Stream, error)
	// StatThrough calls Resolver.Stat on another node.
	StatThrough(ctx context.Context, node string, o chunk.Object) (chunk.Object, error)
}

var errNotThroughMe = fmt.Errorf("this node reads the store through other nodes: %w", chunk.ErrNotResident)

// detour describes why a stream reads its current location through other nodes.
type detour struct {
	cause   Cause   // "": the stream has met no fault itself
	ownRate float64 // of a comparison; see meter
	isLate  bool    // a way has used up the timeout of the store, so the next nodes get little time
	failed  int     // nodes that have tried the store
}

// OpenForPeer reads one location for another node. The data passes no cache, and no third node. So the read waits for nothing that the
// other node holds. The error is chunk.ErrUnresolved or chunk.ErrNotResident if this node has not tried the store.
func (rd *Reader) OpenForPeer(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	m, r, err := rd.resolver.find(ctx, o)
	switch {
	//mutate:replace TestNodeReadsOnlyItsOwnStoresForOthers !rd.isShared(r.Store) => false
	case err != nil, r.Object.Ref != o.Ref, !rd.isShared(r.Store):
		return nil, chunk.ErrUnresolved
	case rd.ReadsThroughOthers(r):
		return nil, errNotThroughMe
	}
	st, err := rd.openStream(ctx, m, r, o, off, n, true)
	if errors.Is(err, backends.ErrCircuitOpen) { // the store has got no request
		return nil, errNotThroughMe
	}
	return st, err
}

// ReadsThroughOthers reports whether other nodes read a location for this one now.
func (rd *Reader) ReadsThroughOthers(r Resolved) bool {
	return rd.health.isDetoured(rd.health.faultOf(r.Store, r.Locator))
}

// OthersMayRead reports whether other nodes may be able to read a location that has failed here with err.
func (rd *Reader) OthersMayRead(r Resolved, err error) bool {
	return rd.isShared(r.Store) && !isAboutData(err)
}

// FailsOnlyHere reports whether another node reads the last byte of a location that has failed here with err.
func (rd *Reader) FailsOnlyHere(ctx context.Context, r Resolved, err error) bool {
	if !rd.OthersMayRead(r, err) {
		return false
	}
	st, err := rd.OpenRange(ctx, r.Object, r.Object.Size-1, 1)
	if err != nil {
		return false
	}
	defer st.Close()
	_, err = st.Next()
	return err == nil && rd.ReadsThroughOthers(r)
}

// isShared reports whether this node reads a store itself, and other nodes may too.
func (rd *Reader) isShared(st *Store) bool {
	//mutate:replace TestOthersReadOnlyAfterFaultOfSharedStore !st.Unshared => true
	return rd.peers != nil && !st.Unshared && rd.isNear(st)
}

// detoursOf returns the location of c through each other node, unless the stream has had these ways already.
func (f *failover) detoursOf(c candidate) (ways []candidate) {
	if f.forPeer || c.node != "" || !f.rd.isShared(c.Store) || slices.Contains(f.detoured, c.LocationID) {
		return nil
	}
	if c.Object.Ref == f.o.Ref {
		c.Object = f.o // all nodes accept this key, also if they don't know the hash yet
	}
	g := f.rd.geometry
	for _, c.node = range f.rd.peers.Readers(c.Object, g.ExtentOf(g.ChunkIndex(f.off)), maxAskedNodes+1) {
		if c.node != f.rd.nodeID {
			ways = append(ways, c)
		}
	}
	// The first node differs between extents, which spreads the load. The second one is known to work.
	c.node = f.rd.health.faultOf(c.Store, c.Locator).sample.node
	isProven := func(way candidate) bool { return way.node == c.node }
	if c.node != "" && len(ways) > 0 && !isProven(ways[0]) {
		ways = slices.Insert(slices.DeleteFunc(ways, isProven), 1, c)
	}
	return ways
}

// addDetours lets other nodes read the current location next.
func (f *failover) addDetours() {
	f.queue = append(f.detoursOf(f.current), f.queue...)
	f.detoured = append(f.detoured, f.current.LocationID)
}

// noteDetourFailure decides whether further nodes are asked.
func (f *failover) noteDetourFailure(err error) {
	isSame := func(c candidate) bool { return c.LocationID == f.current.LocationID }
	switch {
	case errors.Is(err, chunk.ErrUnresolved):
		f.needsOwner = true
	case errors.Is(err, chunk.ErrNotResident), errors.Is(err, errOtherWay):
	case isAboutData(err) && f.detour.ownRate == 0:
		f.noteError(err)
		f.unavailable = slices.DeleteFunc(f.unavailable, isSame)
		f.detour.failed = maxOtherReaders
	default:
		f.detour.failed++
	}
	if f.detour.failed >= maxOtherReaders {
		f.queue = slices.DeleteFunc(f.queue, isSame)
	}
}

// startsComparison reports whether this read goes through another node to compare their speed.
func (f *failover) startsComparison(c candidate, a *access, below float64) bool {
	if f.forPeer || c.Store.Limited || a.current(c.Locator).cause != "" {
		return false
	}
	f.detour.ownRate = a.rateToCompare(below)
	return f.detour.ownRate > 0 && len(f.detoursOf(c)) > 0
}

// otherWays returns the nodes and locations that could replace a silent candidate.
func (f *failover) otherWays(ctx context.Context, silent candidate) []candidate {
	if !f.othersAdded {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if others, _ := f.findOthers(ctx, silent.LocationID); ctx.Err() == nil {
			f.queue, f.othersAdded = append(f.queue, others...), true
		}
	}
	ways := slices.Concat(f.detoursOf(silent), f.queue)
	for _, c := range f.unavailable {
		c.lastChance = true
		ways = append(ways, c)
	}
	return ways
}

// readByte returns nil if a way leads to the data now.
func (f *failover) readByte(ctx context.Context, c candidate, off int64) (err error) {
	var r io.ReadCloser
	if c.noRetries = true; c.node == "" {
		r, err = f.rd.openHere(ctx, c, f.o, off, 1)
	} else {
		r, err = f.rd.openPeerReader(ctx, c, off, 1)
	}
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.ReadFull(r, make([]byte, 1))
	return err
}

// openThrough reads through another node. The success of this read shows that the fault is with this node.
func (rd *Reader) openThrough(ctx context.Context, c candidate, d detour, off, n int64) (io.ReadCloser, error) {
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx) // the attempt ends ctx
	late := time.AfterFunc(patience, func() { cancel(backends.ErrUnavailable) })
	defer late.Stop()
	if !d.isLate {
		late.Stop()
	}
	r, err := rd.openPeerReader(ctx, c, off, n)
	if err != nil {
		return nil, err
	}
	read := c.sample(off, min(n, compareBytes))
	read.node = c.node
	r.sampleLeft, r.onSample = read.n, func() {
		read.took = time.Since(began)
		switch known := rd.health.faultOf(c.Store, c.Locator); {
		case d.cause != "":
			rd.health.suspect(d.cause, read)
		case known.cause == Slow, d.ownRate > 0 && float64(read.n)/read.took.Seconds() > slowFactor*d.ownRate:
			rd.health.suspect(Slow, read)
		case known.cause != "" && time.Since(known.sampled) > sampleLife:
			rd.health.suspect(known.cause, read)
		}
	}
	return r, nil
}

// peerReader reads the answer of another node.
type peerReader struct {
	chunk.Stream
	unread     []byte
	left       int64
	sampleLeft int64  // bytes until onSample is called
	onSample   func() // may be nil
}

// openPeerReader waits for the first data.
func (rd *Reader) openPeerReader(ctx context.Context, c candidate, off, n int64) (*peerReader, error) {
	st, err := rd.peers.ReadThrough(ctx, c.node, c.Object, off, n)
	if err != nil {
		return nil, err
	}
	p, err := st.Next()
	if err != nil {
		st.Close()
		return nil, err
	}
	return &peerReader{Stream: st, unread: dataOf(p), left: n}, nil
}

func dataOf(p chunk.Piece) []byte {
	if p.Zero {
		return make([]byte, p.Len)
	}
	return p.Data
}

func (r *peerReader) Read(b []byte) (int, error) {
	if len(r.unread) == 0 {
		p, err := chunk.NextInto(r.Stream, b)
		if err != nil {
			return 0, err
		}
		r.unread = dataOf(p)
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	if r.sampleLeft -= int64(n); r.sampleLeft <= 0 && r.onSample != nil {
		r.onSample()
		r.onSample = nil
	}
	if r.left -= int64(n); r.left == 0 {
		_, _ = r.Next() // after the end of the answer, its connection can be reused
	}
	return n, nil
}
