package routing

import (
	"context"
	"slices"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// Again returns the source for a second attempt after wrong data. It sends no peer queries,
// because the other node might wait for this attempt. Nodes that sent the wrong data are
// asked last. By then they have checked their copies.
func (t ownerSource) ForRetry(bad []string) chunk.Source {
	t.retry = true
	t.badNodes = append(slices.Clip(t.badNodes), bad...)
	t.r.latency.recordWrongChunks(len(bad))
	for _, id := range bad {
		t.r.relays.avoid(id)
	}
	return t
}

// retrySteps returns the steps of a second attempt.
func (t ownerSource) retrySteps(all []step) (steps []step) {
	steps = slices.DeleteFunc(expandAll(all), func(s step) bool { return s.residentOnly })
	if len(t.badNodes) == 0 {
		return steps
	}
	rank := func(s step) int {
		switch {
		case s.lastResort:
			return 2
		//mutate:false TestWrongChunkIsRefetchedFromAnotherNode
		case slices.Contains(t.badNodes, s.node.ID):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(steps, func(a, b step) int { return rank(a) - rank(b) })
	for i := range steps {
		steps[i].ifUnreachable = false // the order has changed
		steps[i].exclude = t.badNodes
	}
	return steps
}

// reportSuspectCopies makes nodes check their own copies of a chunk. It waits for them, at
// most for QueryTimeout, because a second attempt may ask them again.
func (r *Router) reportSuspectCopies(ctx context.Context, ids []string, o chunk.Object, off int64) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.QueryTimeout)
	defer cancel()
	var told sync.WaitGroup
	defer told.Wait()
	current := r.cfg.Members.Placement()
	for i, id := range ids {
		n, ok := current.Node(id)
		if !ok || slices.Contains(ids[:i], id) {
			continue
		}
		told.Go(func() {
			q := r.newRequest(o, cluster.ZoneOwner, true)
			q.SuspectCopy = true
			if st, err := r.cfg.Peers.OpenRange(ctx, n, q, off, 1); err == nil {
				_ = st.Close() // the node found its copy correct
			}
		})
	}
}

func newGiver(n placement.Node) chunk.Sender { return chunk.Sender{ID: n.ID, Name: n.Name} }

// By names the node that sent the last piece.
func (r *failoverStream) LastSender() chunk.Sender { return chunk.SenderOf(r.stream) }

// By names the node that sent the last piece.
func (x *hedgedStream) LastSender() chunk.Sender {
	if x.backup != nil {
		return chunk.SenderOf(x.backup.st)
	}
	return newGiver(x.step.node)
}

// By names the node that sends the pieces.
func (w *queryStream) LastSender() chunk.Sender { return newGiver(w.from) }

// nodeStream is a stream from a single node.
type nodeStream struct {
	chunk.Stream
	node placement.Node
}

// NextInto implements chunk.DirectStream.
func (g nodeStream) NextInto(buf []byte) (chunk.Piece, error) { return chunk.NextInto(g.Stream, buf) }

// By names the node.
func (g nodeStream) LastSender() chunk.Sender { return newGiver(g.node) }
