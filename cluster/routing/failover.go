package routing

import (
	"context"
	"errors"
	"fmt"
	"io"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

type openFunc func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error)

// step is one way to read a range.
type step struct {
	open          openFunc
	residentOnly  bool // asks for data that the node already has
	oneChunk      bool // reads only one chunk and then begins again, while the uploading node may still help
	ifUnreachable bool // used only if the steps before it found their nodes unreachable, or without the origin or the manifest
	lastResort    bool // used only if all other steps failed
	relay         bool // reads the rest of one chunk; the next step continues
	postponed     bool // see leavesSlowSender
	// the kind of owner that the step asks, and the node if it is another one
	node    placement.Node
	owner   cluster.OwnerKind
	exclude []string // nodes that must not send a backup, because they sent wrong data
	// others returns steps that replace this one, which has no other fields except ifUnreachable. A step that also
	// has open is replaced only in a second attempt.
	others func() []step
}

// expand returns the steps that replace s.
func (s step) expand() []step {
	if s.others == nil {
		return []step{s}
	}
	steps := s.others()
	for i := range steps {
		steps[i].ifUnreachable = s.ifUnreachable
	}
	return steps
}

func expandAll(all []step) (steps []step) {
	for _, s := range all {
		steps = append(steps, s.expand()...)
	}
	return steps
}

// isRetryable reports whether the next step may be tried after an error: the node is
// unreachable, does not have the data or can't find it. Errors about the data itself are
// final.
func isRetryable(err error) bool {
	return errors.Is(err, cluster.ErrUnreachable) || errors.Is(err, cluster.ErrNotResident) || errors.Is(err, cluster.ErrUnresolved)
}

// failoverStream reads a range step by step. Each step continues where the previous one
// failed.
type failoverStream struct {
	ctx         context.Context
	r           *Router
	owner       cluster.OwnerKind // level that fetches the data; 0: a fetch that other nodes can't follow
	from, to    int               // chunks that are marked as being fetched
	object      chunk.Object
	pos, end    int64 // end is -1 if the size is unknown
	stepEnd     int64 // end of the current step, at most end
	steps       []step
	allSteps    []step       // at the beginning
	noCopy      *noCopyError // result of the last peer query
	queryRounds int          // queries that were repeated
	stream      chunk.Stream
	current     step
	stepStart   int64 // position at which the current step began
	lastError   error // last error that says more than "not resident"

	fetch       *chainFetch // nil: the stream is in no chain
	unchained   bool        // the stream reads only from owners
	relaysTried int         // since the last complete answer of a relay
}

func openFailoverStream(ctx context.Context, router *Router, kind cluster.OwnerKind, o chunk.Object, off, n int64, steps []step) (chunk.Stream, error) {
	if n < 0 && o.Size >= 0 {
		n = o.Size - off
	}
	r := &failoverStream{ctx: ctx, r: router, owner: kind, object: o, pos: off, end: -1, steps: steps, allSteps: steps, stream: closedStream{}}
	if n >= 0 {
		r.end = off + n
	}
	if err := r.openNextStep(); err != nil {
		_ = r.Close() // nothing is open yet
		return nil, err
	}
	return r, nil
}

// openNextStep opens the first of the remaining steps that works.
func (r *failoverStream) openNextStep() error {
	for len(r.steps) > 0 {
		s := r.steps[0]
		r.steps = r.steps[1:]
		if s.ifUnreachable && !errors.Is(r.lastError, cluster.ErrUnreachable) && !errors.Is(r.lastError, cluster.ErrUnresolved) {
			continue
		}
		if s.open == nil {
			r.steps = append(s.expand(), r.steps...)
			continue
		}
		n := int64(-1)
		if r.stepEnd = r.end; r.end >= 0 {
			if s.relay || s.oneChunk && r.r.uploaderMayHelp(r.object.Key) {
				g := r.r.cfg.Geometry
				r.stepEnd = min(r.end, g.ChunkOffset(g.ChunkIndex(r.pos)+1))
			}
			n = r.stepEnd - r.pos
		}
		if !s.residentOnly && !r.beginFetch() {
			r.queryRounds++
			r.steps = r.allSteps
			continue
		}
		var st chunk.Stream
		var err error
		if s.node.ID != "" && r.end > r.pos {
			st, err = r.openHedged(s, n)
		} else {
			st, err = s.open(r.ctx, r.object, r.pos, n)
		}
		if err == nil {
			r.stream, r.current, r.stepStart = st, s, r.pos
			return nil
		}
		if r.ctx.Err() != nil {
			return context.Cause(r.ctx)
		}
		if r.followRelay(s, err) {
			continue
		}
		if !isRetryable(err) {
			return r.finalError(s, err)
		}
		if a := (*noCopyError)(nil); errors.As(err, &a) && a.owner == r.owner {
			r.noCopy = a
		}
		if r.lastError == nil || !errors.Is(err, cluster.ErrNotResident) {
			r.lastError = err
		}
	}
	if r.lastError == nil {
		r.lastError = cluster.ErrUnresolved // there was no step
	}
	return r.r.unavailable(r.ctx, r.object, r.lastError)
}

// unavailable returns the error for an object that no node could read. It names the node that has the file, if only one has.
func (r *Router) unavailable(ctx context.Context, o chunk.Object, cause error) error {
	node := o.OriginNode
	if node == "" {
		return fmt.Errorf("%w: %w", chunk.ErrUnavailable, cause)
	}
	if r.cfg.DescribeNode != nil {
		node = r.cfg.DescribeNode(ctx, node)
	}
	return fmt.Errorf("%w: the file is in the folder of node %s: %w", chunk.ErrUnavailable, node, cause)
}

// beginFetch marks the chunks of the current step as being fetched, so that other nodes can
// follow. It returns false if another node has requested the extent since the last peer
// query: that node may have begun the same fetch, so the query must be repeated.
func (r *failoverStream) beginFetch() bool {
	if r.owner == 0 || r.end < 0 || r.from < r.to || r.pos == r.stepEnd {
		return true
	}
	g := r.r.cfg.Geometry
	from, to := g.ChunkIndex(r.pos), g.ChunkIndex(r.stepEnd-1)+1
	if r.queryRounds == maxQueryRounds {
		r.noCopy = nil // a node may repeat its request without ever fetching
	}
	if !r.r.beginFetch(r.extent(), r.noCopy, from, to) {
		return false
	}
	r.from, r.to = from, to
	return true
}

// extent returns the extent of the next byte.
func (r *failoverStream) extent() extentKey {
	g := r.r.cfg.Geometry
	return extentKey{r.owner, r.object.Key, g.ExtentOf(g.ChunkIndex(r.pos))}
}

// Next continues with the next step if the current one fails. If the size is unknown, it
// returns the error instead, because the parts might not fit together.
func (r *failoverStream) Next() (chunk.Piece, error) { return r.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (r *failoverStream) NextInto(buf []byte) (chunk.Piece, error) {
	if r.pos == r.end {
		return chunk.Piece{}, r.readEnd()
	}
	if r.fetch != nil {
		r.fetch.pos.Store(r.pos)
	}
	if err := r.replaceEndedStep(); err != nil {
		return chunk.Piece{}, err
	}
	for {
		p, err := chunk.NextInto(r.stream, buf)
		switch {
		case err == nil && p.Off == r.pos && p.Len > 0 && (r.end < 0 || p.Off+p.Len <= r.stepEnd):
			r.pos += p.Len
			return p, nil
		case err == nil:
			err = fmt.Errorf("received %d bytes at offset %d instead of %d: %w", p.Len, p.Off, r.pos, cluster.ErrUnreachable)
		case r.end < 0:
			return chunk.Piece{}, err
		case errors.Is(err, io.EOF):
			err = fmt.Errorf("the stream ended at offset %d instead of %d: %w", r.pos, r.stepEnd, cluster.ErrUnreachable)
		}
		if r.ctx.Err() != nil {
			return chunk.Piece{}, context.Cause(r.ctx)
		}
		x, _ := r.stream.(*hedgedStream)
		switch {
		case x != nil && x.backup != nil:
			r.steps = append([]step{x.step}, r.steps...) // the backup has no more data, but the owner still works
		case r.followRelay(r.current, err):
		//mutate:false TestPartialCopyIsContinuedByAnotherNode
		case r.current.residentOnly && r.pos > r.stepStart && isRetryable(err):
			r.steps = r.allSteps // another node may have the rest
		//mutate:false TestQueryIsRepeatedAfterAnswerWithoutData
		case r.current.residentOnly && errors.Is(err, cluster.ErrNotResident) && r.queryRounds < maxQueryRounds:
			r.queryRounds++
			r.steps = r.allSteps // the node has just removed a damaged copy, and its answer has cancelled those of the others
		case r.end < 0 || !isRetryable(err):
			return chunk.Piece{}, r.finalError(r.current, err)
		default:
			r.lastError = err
		}
		_ = r.stream.Close() // it has already failed
		r.stream = closedStream{}
		if err := r.openNextStep(); err != nil {
			return chunk.Piece{}, err
		}
	}
}

// replaceEndedStep opens the next step if the current one has sent its part, or is too slow.
func (r *failoverStream) replaceEndedStep() error {
	switch {
	case r.pos == r.stepEnd:
		if err := r.readEnd(); !errors.Is(err, io.EOF) {
			return err
		}
		if r.relaysTried = 0; !r.current.relay { // the next chunk is not marked as being fetched yet
			r.endFetch()
			r.steps = r.allSteps
		}
	//mutate:false TestReadersLeaveOwnerThatBecomesTooSlow
	case r.leavesSlowSender():
		_ = r.stream.Close() // another node sends the rest
		r.stream = closedStream{}
	default:
		return nil
	}
	return r.openNextStep()
}

// readEnd reads the end of the stream, so that its connection can be reused. All data has
// arrived, so only additional data is an error.
func (r *failoverStream) readEnd() error {
	p, err := r.stream.Next()
	_ = r.stream.Close() // it is complete
	r.stream = closedStream{}
	if err == nil {
		return fmt.Errorf("received %d bytes more than requested: %w", p.Len, chunk.ErrUnavailable)
	}
	return io.EOF
}

// Close closes the current stream. It must not run at the same time as Next. To interrupt
// Next, cancel the context.
func (r *failoverStream) Close() error {
	r.endFetch()
	r.leaveChain()
	return r.stream.Close()
}

// endFetch removes the marks of beginFetch.
func (r *failoverStream) endFetch() {
	if r.from < r.to {
		r.r.endFetch(extentKey{owner: r.owner, key: r.object.Key}, r.from, r.to)
		r.from, r.to = 0, 0
	}
}

// closedStream is used while no step is open.
type closedStream struct{}

func (closedStream) Next() (chunk.Piece, error) { return chunk.Piece{}, io.ErrClosedPipe }
func (closedStream) Close() error               { return nil }
