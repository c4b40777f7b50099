package routing

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// answerTimeout applies to a node that is known to have the data.
const answerTimeout = time.Second

// queryPeers asks all nodes at the same time for a resident copy. It returns the first
// answer and cancels the other requests, or returns nil if no node has a copy. known is the
// id of a node that certainly has the data, or "". That node gets more time, also if it is
// busy.
func (r *Router) queryPeers(ctx context.Context, p extentKey, nodes []placement.Node, known string, o chunk.Object, off, n int64) *queryStream {
	nodes = slices.DeleteFunc(r.latency.responsiveNodes(nodes, known), r.isTooSlow)
	q := &peerQueries{answers: make(chan peerAnswer, len(nodes)), pending: len(nodes), cancels: make([]context.CancelFunc, len(nodes))}
	answered, began := make([]bool, len(nodes)), time.Now()
	for i, node := range nodes {
		var one context.Context
		one, q.cancels[i] = context.WithCancel(ctx)
		//mutate:false TestUploadingNodeGetsMoreTime
		certain := node.ID == known
		go func() { q.answers <- peerAnswer{i, r.queryPeer(one, p, node, certain, o, off, n)} }()
	}
	t := time.NewTimer(r.cfg.QueryTimeout)
	defer t.Stop()
	for late := false; q.pending > 0; {
		select {
		case a := <-q.answers:
			q.pending--
			if answered[a.from] = true; ctx.Err() == nil {
				r.latency.recordAnswer(nodes[a.from].ID)
			}
			if a.st != nil {
				return q.accept(a, nodes[a.from])
			}
			if nodes[a.from].ID == known {
				known = ""
			}
		case <-t.C:
			if late {
				known = ""
			}
			late = true
			t.Reset(max(answerTimeout-r.cfg.QueryTimeout, 0))
		}
		if late && known == "" && q.pending > 0 {
			r.latency.recordLateQuery()
			for i, node := range nodes {
				if !answered[i] {
					r.latency.recordMissedQuery(node.ID, began)
				}
			}
			q.cancelAllBut(-1)
			q.drain()
		}
	}
	q.cancelAllBut(-1)
	return nil
}

// queryPeer returns nil if the node does not have the data.
func (r *Router) queryPeer(ctx context.Context, p extentKey, node placement.Node, known bool, o chunk.Object, off, n int64) chunk.Stream {
	for {
		st, err := r.cfg.Peers.OpenRange(ctx, node, r.newRequest(o, p.owner, true), off, n)
		if err == nil {
			return st
		}
		if !known || !errors.Is(err, cluster.ErrBusy) || pause.For(ctx, 20*time.Millisecond+rand.N(20*time.Millisecond)) != nil {
			return nil
		}
	}
}

// peerAnswer is the answer of one node; a nil stream means that it has no copy.
type peerAnswer struct {
	from int
	st   chunk.Stream
}

// peerQueries are concurrent requests to several nodes.
type peerQueries struct {
	answers chan peerAnswer
	pending int // answers that have not arrived yet
	cancels []context.CancelFunc
}

// cancelAllBut cancels all requests except one; -1 cancels all.
func (q *peerQueries) cancelAllBut(but int) {
	for i, c := range q.cancels {
		if i != but {
			c()
		}
	}
}

// drain waits for the end of cancelled requests.
func (q *peerQueries) drain() {
	for ; q.pending > 0; q.pending-- {
		if a := <-q.answers; a.st != nil {
			_ = a.st.Close() // nothing was read
		}
	}
}

// accept returns the stream of one answer and cancels the other requests.
func (q *peerQueries) accept(a peerAnswer, from placement.Node) *queryStream {
	q.cancelAllBut(a.from)
	w := &queryStream{Stream: a.st, from: from, cancel: q.cancels[a.from], drained: make(chan struct{})}
	go func() {
		defer close(w.drained)
		q.drain()
	}()
	return w
}

// queryStream is the accepted answer of a peer query.
type queryStream struct {
	chunk.Stream
	from    placement.Node
	cancel  context.CancelFunc
	drained chan struct{}
	once    sync.Once
}

// NextInto implements chunk.DirectStream.
func (w *queryStream) NextInto(buf []byte) (chunk.Piece, error) {
	return chunk.NextInto(w.Stream, buf)
}

// Close closes the stream and waits for the end of the cancelled requests.
func (w *queryStream) Close() (err error) {
	w.once.Do(func() {
		w.cancel()
		err = w.Stream.Close()
		<-w.drained
	})
	return err
}
