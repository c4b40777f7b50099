package routing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// defaultStallAfter is the pause in an answer after which a backup request is sent. The
// pause doubles after each useless backup, so that a slow origin does not cause many
// requests.
const defaultStallAfter = 50 * time.Millisecond

// hedgedStream reads from an owner. If the owner is late or stalls, other nodes that may
// have the data get a backup request. The stream continues with the first answer and cancels
// the other. A backup request returns only data that the node already has, so it never
// causes a second fetch.
type hedgedStream struct {
	r          *Router
	ctx        context.Context
	step       step
	extent     extentKey
	object     chunk.Object
	pos        int64         // of the next piece
	stallAfter time.Duration // for the next piece
	end        int64

	ownerStream chunk.Stream // nil before it is open
	cancelOwner context.CancelFunc
	timer       *time.Timer
	first       chunk.Piece    // the piece that openHedged received; Len is 0 after it was returned
	backup      *backupRequest // replaces the owner, if not nil

	mu sync.Mutex
	// wait is the running wait for the owner, or nil.
	wait *ownerWait
}

// ownerWait is the wait for one piece from the owner.
type ownerWait struct {
	pos        int64
	began      time.Time
	limit      time.Duration
	firstPiece bool
	backup     *backupRequest // nil: not sent yet
}

// backupRequest is a request for the same data to other nodes.
type backupRequest struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are final
	st     chunk.Stream
	piece  chunk.Piece
	won    bool // it answered before the owner; guarded by hedgedStream.mu
}

// openHedged opens a range at an owner and waits for the first piece.
func (r *failoverStream) openHedged(s step, n int64) (chunk.Stream, error) {
	g := r.r.cfg.Geometry
	x := &hedgedStream{r: r.r, ctx: r.ctx, step: s, object: r.object, pos: r.pos, end: r.pos + n, stallAfter: r.r.cfg.StallAfter}
	x.extent = extentKey{s.owner, r.object.Key, g.ExtentOf(g.ChunkIndex(r.pos))}
	x.timer = time.AfterFunc(time.Hour, x.sendBackup)
	ctx, cancel := context.WithCancel(r.ctx)
	x.cancelOwner = cancel
	began, limit := time.Now(), r.r.latency.beginRequest(s.node.ID, s.owner)
	//mutate:false TestEachNodeSendsOneCopy
	if chain := r.chainFor(s); chain.Fetch != 0 {
		s.open = r.r.askOwner(s.node, s.owner, chain)
		// In a storm, all nodes are late, and none has the data yet. Backups would only add connections.
		if r.r.relays.isInUse() {
			limit, x.stallAfter = answerTimeout, answerTimeout
		}
	}
	p, err := x.nextPiece(limit, true, func() (chunk.Piece, error) {
		var err error
		if x.ownerStream, err = s.open(ctx, r.object, r.pos, n); err != nil {
			return chunk.Piece{}, err
		}
		return x.ownerStream.Next()
	})
	if err == nil || errors.As(err, new(*cluster.OtherOwnerError)) {
		r.r.latency.recordFirstByte(s.node.ID, s.owner, time.Since(began))
	}
	if err != nil {
		_ = x.Close() // it has already failed
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("the stream ended at offset %d instead of %d: %w", r.pos, r.pos+n, cluster.ErrUnreachable)
		}
		return nil, err
	}
	x.first = p
	return x, nil
}

// Next returns the next piece from the owner or its backup.
func (x *hedgedStream) Next() (chunk.Piece, error) { return x.NextInto(nil) }

// NextInto implements chunk.DirectStream. A backup request that runs at the same time as the
// owner's answer does not use buf.
func (x *hedgedStream) NextInto(buf []byte) (chunk.Piece, error) {
	if p := x.first; p.Len > 0 {
		x.first = chunk.Piece{}
		x.pos += p.Len
		return p, nil
	}
	if x.backup != nil {
		return chunk.NextInto(x.backup.st, buf)
	}
	if x.pos == x.end { // only the end is missing, which needs no backup
		t := time.AfterFunc(x.r.cfg.StallAfter, x.cancelOwner)
		defer t.Stop()
		return x.ownerStream.Next()
	}
	next := func() (chunk.Piece, error) { return chunk.NextInto(x.ownerStream, buf) }
	//mutate:replace TestBackupContinuesStalledAnswer x.nextPiece(x.stallAfter, false, next) => next()
	p, err := x.nextPiece(x.stallAfter, false, next)
	if err == nil {
		x.pos += p.Len
	}
	return p, err
}

// nextPiece returns the next piece from the owner. If that takes longer than limit and a
// backup answers first, it returns the piece of the backup.
func (x *hedgedStream) nextPiece(limit time.Duration, late bool, next func() (chunk.Piece, error)) (chunk.Piece, error) {
	w := &ownerWait{pos: x.pos, began: time.Now(), limit: limit, firstPiece: late}
	x.mu.Lock()
	x.wait = w
	x.mu.Unlock()
	x.timer.Reset(limit)
	p, err := next()
	x.timer.Stop()
	x.mu.Lock()
	x.wait = nil
	b := w.backup
	won := b != nil && b.won
	x.mu.Unlock()
	if b == nil {
		return p, err
	}
	if !won {
		b.close()
		//mutate:delete TestSlowOriginCausesFewBackups
		x.stallAfter = min(2*x.stallAfter, answerTimeout)
		return p, err
	}
	x.closeOwner()
	<-b.done
	x.backup = b
	return b.piece, nil
}

// sendBackup runs when the owner is late. It does nothing if the wait has ended, or if a new
// wait has just begun.
func (x *hedgedStream) sendBackup() {
	nodes := slices.DeleteFunc(x.r.backupNodes(x.step.node, x.extent, x.object), func(n placement.Node) bool { return slices.Contains(x.step.exclude, n.ID) })
	x.mu.Lock()
	w := x.wait
	if w == nil || w.backup != nil || time.Since(w.began) < w.limit || len(nodes) == 0 {
		x.mu.Unlock()
		return
	}
	release, ok := x.r.latency.allowBackup(w.firstPiece)
	if !ok {
		x.mu.Unlock()
		return
	}
	b := &backupRequest{done: make(chan struct{})}
	var ctx context.Context
	ctx, b.cancel = context.WithCancel(x.ctx)
	w.backup = b
	x.mu.Unlock()
	defer close(b.done)
	defer release()
	//mutate:replace TestReadersDoNotWaitForPausingNode x.queryBackups(ctx, nodes, b, w) => <-ctx.Done()
	x.queryBackups(ctx, nodes, b, w)
}

// queryBackups waits for the first piece from one of the nodes.
func (x *hedgedStream) queryBackups(ctx context.Context, nodes []placement.Node, b *backupRequest, w *ownerWait) {
	st := x.r.queryPeers(ctx, x.extent, nodes, "", x.object, w.pos, x.end-w.pos)
	if st == nil {
		return
	}
	p, err := st.Next()
	if err != nil || p.Off != w.pos || p.Len <= 0 {
		_ = st.Close() // not usable
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	b.st, b.piece = st, p
	if x.wait == w {
		b.won = true
		x.r.latency.recordBackupWon(w.firstPiece)
		x.cancelOwner()
	}
}

// close cancels the backup request and waits for its end.
func (b *backupRequest) close() {
	b.cancel()
	<-b.done
	if b.st != nil {
		_ = b.st.Close() // the owner has already sent this data
	}
}

func (x *hedgedStream) closeOwner() {
	x.cancelOwner()
	if x.ownerStream != nil {
		_ = x.ownerStream.Close() // cancelled or failed
		x.ownerStream = nil
	}
}

// Close closes both streams.
func (x *hedgedStream) Close() error {
	x.timer.Stop()
	x.closeOwner()
	if x.backup != nil {
		x.backup.close()
	}
	return nil
}

// backupNodes returns nodes that may have a copy: the next candidates, the previous owner
// and recent requesters.
func (r *Router) backupNodes(owner placement.Node, p extentKey, o chunk.Object) (nodes []placement.Node) {
	self, current := r.cfg.Members.Self(), r.cfg.Members.Placement()
	all := r.candidates(current, p.owner, o, p.extent, 1+standbyNodes)
	if previous := current.Previous(); previous != nil {
		all = append(all, currentNodes(current, r.candidates(previous, p.owner, o, p.extent, 1))...)
	}
	known := map[string]bool{self.ID: true, owner.ID: true}
	requesters, _ := r.recentRequesters(p, 0)
	for _, n := range append(all, requesters...) {
		//mutate:false TestBackupRequestsStayInZoneOverWAN
		if r.cfg.HedgeInZoneOnly && n.Zone != self.Zone {
			continue
		}
		if !known[n.ID] {
			known[n.ID] = true
			nodes = append(nodes, n)
		}
	}
	return nodes
}
