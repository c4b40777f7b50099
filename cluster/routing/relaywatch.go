package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

const (
	// watchInterval is the time over which a follower measures its relay.
	watchInterval = 2 * time.Second
	// A relay is suspect if the rest of a chunk would take lateFactor times as long as a usual chunk, or longer than maxRestTime.
	// firstRestTime applies while no usual time is known.
	lateFactor, maxRestTime, firstRestTime = 4, 12 * time.Second, 7 * time.Second
	// After silentTime without a byte, the follower compares the relay with the owner. After maxSilence it leaves in any case.
	silentTime, maxSilence = 6 * time.Second, time.Minute
	// relayMemoryTime is the time for which failed relays and the time of a chunk count.
	relayMemoryTime = 15 * time.Second
)

var errSlowRelay = fmt.Errorf("the relay is too slow: %w", cluster.ErrNotResident)

// relayStream reads the rest of a chunk from a relay, and ends if the relay holds the data up.
type relayStream struct {
	nodeStream
	r      *Router
	ctx    context.Context
	cancel context.CancelCauseFunc
	watch  sync.WaitGroup
	left   atomic.Int64 // bytes
	length int64
	began  time.Time
}

// openRelay returns only errors that lead to the next step.
func (r *Router) openRelay(
	ctx context.Context, owner step, relay *cluster.OtherOwnerError, o chunk.Object, off, n int64,
) (chunk.Stream, error) {
	current := r.cfg.Members.Placement()
	node, ok := current.Node(relay.NodeID)
	if !ok {
		return nil, cluster.ErrNotResident
	}
	r.relays.used.Store(new(time.Now()))
	source, _ := current.Node(relay.Source)
	s := &relayStream{nodeStream: nodeStream{closedStream{}, node}, r: r, length: n, began: time.Now()}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.left.Store(n)
	q := r.newRequest(o, owner.owner, true)
	q.Follow = relay.Fetch
	//mutate:replace TestChainSurvivesFaultOfRelay/sends_slowly s.cancel(errSlowRelay) =>
	s.watch.Go(func() { s.waitUntilHeldUp(q, off, cmp.Or(source, owner.node), owner.node); s.cancel(errSlowRelay) })
	st, err := r.cfg.Peers.OpenRange(s.ctx, node, q, off, n)
	if err != nil {
		err = fmt.Errorf("%w: %w", cluster.ErrNotResident, s.noteError(err))
		_ = s.Close() // nothing is open
		return nil, err
	}
	s.Stream = st
	return s, nil
}

// waitUntilHeldUp returns when the data is late although the relay's source has all of it, or when the stream ends. So only the
// nodes right behind a slow one leave, and a pause of the store moves nobody.
func (s *relayStream) waitUntilHeldUp(q cluster.Request, off int64, source, owner placement.Node) {
	before, lastByte := s.length, s.began
	for pause.For(s.ctx, watchInterval) == nil {
		left := s.left.Load()
		got := before - left
		if before = left; got > 0 {
			lastByte = time.Now()
		}
		if s.r.isMuchSlower(s.node.ID) || time.Since(lastByte) >= maxSilence {
			return
		}
		witness := source
		if time.Since(lastByte) >= silentTime {
			witness = owner
		}
		isLate := float64(left)*watchInterval.Seconds() > float64(got)*s.r.relays.restTime().Seconds()
		//mutate:replace TestPauseOfStoreKeepsChains s.r.hasChunk(s.ctx, witness, q, off) => witness.ID != ""
		if isLate && s.r.hasChunk(s.ctx, witness, q, off) {
			return
		}
	}
}

// hasChunk reports whether a node confirms that it has the whole chunk with the byte at off.
func (r *Router) hasChunk(ctx context.Context, n placement.Node, q cluster.Request, off int64) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	q.Follow = noFetch
	st, err := r.cfg.Peers.OpenRange(ctx, n, q, off, 1)
	if err == nil {
		_ = st.Close() // the byte is not needed
	}
	return err == nil
}

func (s *relayStream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *relayStream) NextInto(buf []byte) (chunk.Piece, error) {
	p, err := chunk.NextInto(s.Stream, buf)
	if err != nil {
		return p, s.noteError(err)
	}
	s.r.relays.bytes.Add(int64(len(p.Data)))
	if s.left.Add(-p.Len) == 0 && !p.Zero && s.length == s.r.cfg.Geometry.ChunkSize {
		s.r.relays.recordChunk(time.Since(s.began))
	}
	return p, nil
}

func (s *relayStream) noteError(err error) error {
	if errors.Is(context.Cause(s.ctx), errSlowRelay) {
		err = errSlowRelay
	}
	if errors.Is(err, errSlowRelay) || errors.Is(err, cluster.ErrUnreachable) {
		s.r.relays.left.Add(1)
		s.r.relays.avoid(s.node.ID)
	}
	return err
}

func (s *relayStream) Close() error {
	s.cancel(nil)
	s.watch.Wait()
	return s.Stream.Close()
}

// relayMemory is what this node has learned as a follower. Owners use it for this node only, so a node with a bad link of its own
// takes no relay from the others.
type relayMemory struct {
	bytes, left atomic.Int64 // see Stats
	used        atomic.Pointer[time.Time]

	mu        sync.Mutex
	failed    [2]requester  // the latest first
	chunkTime time.Duration // a moving average
	measured  time.Time
}

func (m *relayMemory) isInUse() bool {
	last := m.used.Load()
	return last != nil && time.Since(*last) < chainTime
}

func (m *relayMemory) avoid(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failed[0].id != id {
		m.failed[1] = m.failed[0]
	}
	m.failed[0] = requester{id, time.Now()}
}

func (m *relayMemory) avoided() (ids [2]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, f := range m.failed {
		if time.Since(f.at) < relayMemoryTime {
			ids[i] = f.id
		}
	}
	return ids
}

func (m *relayMemory) recordChunk(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.measured) >= relayMemoryTime {
		m.chunkTime = d
	}
	d = min(d, 2*m.chunkTime) // the time behind a slow node must not become usual at once
	m.chunkTime, m.measured = (3*m.chunkTime+d)/4, time.Now()
}

// restTime returns the time that the rest of a chunk may take.
func (m *relayMemory) restTime() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.measured) >= relayMemoryTime {
		return firstRestTime
	}
	return min(lateFactor*m.chunkTime, maxRestTime)
}
