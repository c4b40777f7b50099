package pull

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

// node is a node of the service. The mutex of the pool protects its fields.
type node struct {
	imageapi.NodeUse
	failures  int  // consecutive failures
	excluded  bool // never used again
	delivered bool // has sent correct data
}

type nodePool struct {
	session *imageapi.Session

	mu       sync.Mutex
	nodes    []*node // nearest first, and then the late ones
	maxNodes int
	lastErr  error // last failure of any node
}

// Delays after a failure. The delay doubles with each consecutive failure.
const (
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// maxAwaitedFailures limits the wait for a failing node, if all others have sent corrupt data.
const maxAwaitedFailures = 5

func newNodePool(s *imageapi.Session, list []imageapi.Node, use int) *nodePool {
	p := &nodePool{session: s, maxNodes: max(use, 1)}
	for _, n := range list {
		p.nodes = append(p.nodes, &node{Node: n})
	}
	return p
}

// acquire returns the preferred node with the fewest connections. It avoids nodes that sent corrupt data, even if others
// are far away or must be awaited, and the slow node if there is another preferred one. It waits while all nodes are in
// their retry delay, and fails if all are excluded. The caller must call release or releaseFailed.
func (p *nodePool) acquire(ctx context.Context, avoid avoidList) (*node, error) {
	for {
		n, wait, err := p.selectNode(avoid, time.Now())
		if n != nil || err != nil {
			return n, err
		}
		retryAt := time.Now().Add(wait)
		//mutate:replace TestDownloadContinuesOnNodeThatMissedItsHealthCheck (ctx, wait) => (ctx, 0)
		if p.addLateNodes(ctx, wait) {
			continue
		}
		if err := pause.For(ctx, time.Until(retryAt)); err != nil {
			return nil, err
		}
	}
}

// addLateNodes reports whether it has found a node that the pool did not have.
func (p *nodePool) addLateNodes(ctx context.Context, timeout time.Duration) (added bool) {
	late := p.session.FindLateNodes(ctx, timeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, found := range late {
		if !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.URL == found.URL }) {
			p.nodes, added = append(p.nodes, &node{Node: found}), true
		}
	}
	return added
}

// acquireWithin calls acquire with a timeout, after which it returns the last failure of a node, if any.
func (p *nodePool) acquireWithin(ctx context.Context, timeout time.Duration, avoid avoidList) (*node, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, max(100*time.Millisecond, timeout), errNoData)
	defer cancel()
	n, err := p.acquire(ctx, avoid)
	if errors.Is(err, errNoData) {
		p.mu.Lock()
		defer p.mu.Unlock()
		err = cmp.Or(p.lastErr, err)
	}
	return n, err
}

func (p *nodePool) selectNode(avoid avoidList, now time.Time) (_ *node, wait time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	usable := slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return n.excluded })
	if len(usable) == 0 {
		return nil, 0, p.lastErr
	}
	good := slices.DeleteFunc(slices.Clone(usable), func(n *node) bool { return slices.Contains(avoid.corrupt, n) })
	choice := imageapi.Choice[*node]{MaxNodes: p.maxNodes, Slow: avoid.slow}
	best, ready := choice.Among(good, now)
	if !ready && !slices.ContainsFunc(good, func(n *node) bool { return n.failures <= maxAwaitedFailures }) {
		best, ready = choice.Among(usable, now)
	}
	if !ready {
		return nil, best.RetryAt.Sub(now), nil
	}
	best.Streams++
	return best, 0, nil
}

// preferredNodes returns the nodes of the list that share the work while none fails.
func (p *nodePool) preferredNodes(list []*node) []*node {
	return imageapi.Choice[*node]{MaxNodes: p.maxNodes}.Sharing(list)
}

func (p *nodePool) release(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.Streams--
	n.failures = 0
}

// prefer treats a node as the nearest one.
func (p *nodePool) prefer(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = slices.Insert(slices.DeleteFunc(p.nodes, func(other *node) bool { return other == n }), 0, n)
}

// releaseFailed returns a node after a failure. A node that denies access or lacks the image is excluded.
func (p *nodePool) releaseFailed(n *node, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.Streams--
	p.lastErr = err
	if excludesNode(err) {
		n.excluded = true
		return
	}
	now := time.Now()
	if now.Before(n.RetryAt) {
		return // several connections failed at the same time; this counts as one failure
	}
	n.RetryAt = now.Add(pause.Nth(n.failures, minRetryDelay, maxRetryDelay))
	n.failures++
}

func excludesNode(err error) bool {
	return imageapi.CodeOf(err) == imageapi.NotAllowed || imageapi.CodeOf(err) == imageapi.NotFound
}

func (p *nodePool) markDelivered(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.delivered = true
	n.failures = 0
}

func (p *nodePool) deliveringNodes() []*node {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return !n.delivered })
}
