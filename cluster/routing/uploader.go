package routing

import (
	"context"
	"fmt"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

const (
	maxUploaders       = 4096
	maxUploaderMisses  = 8                // consecutive queries without a result, after which the uploading node is no longer asked
	uploaderRetryDelay = 10 * time.Second // time after which the registry is asked again about an unknown uploading node
)

// uploaderEntry names the node that received the upload of an object.
type uploaderEntry struct {
	node   string    // "": unknown
	at     time.Time // time of the registry's answer
	misses int       // consecutive queries without a result
}

// rememberUploader stores the node that received an upload; "": unknown.
func (r *Router) rememberUploader(key chunk.Key, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.uploaders.Add(key, uploaderEntry{node: node, at: time.Now()})
}

// uploaderNode returns the node that received the upload, if it is another node and still a
// member. If it is unknown, uploaderNode asks the registry once. A store with a zone is nearer to
// its readers than an uploading node of another zone.
func (r *Router) uploaderNode(ctx context.Context, o chunk.Object) []placement.Node {
	r.mu.Lock()
	u, ok := r.uploaders.Get(o.Key)
	r.mu.Unlock()
	if r.cfg.Uploader != nil && (!ok || u.node == "" && time.Since(u.at) > uploaderRetryDelay) {
		ctx, cancel := context.WithTimeout(ctx, r.cfg.QueryTimeout)
		node, err := r.cfg.Uploader(ctx, o)
		cancel()
		if err != nil {
			node = ""
		}
		u.node = node
		r.rememberUploader(o.Key, node)
	}
	n, ok := r.cfg.Members.Placement().Node(u.node)
	if !ok || n.ID == r.cfg.Members.Self().ID || o.OriginZone != "" && n.Zone != o.OriginZone {
		return nil
	}
	return []placement.Node{n}
}

// recordUploaderAnswer records which node had the requested data; "": none.
func (r *Router) recordUploaderAnswer(key chunk.Key, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	u, ok := r.uploaders.Get(key)
	switch {
	case !ok || u.node == "":
		return
	case node == u.node:
		u.misses = 0
	case node == "":
		u.misses = min(u.misses+1, maxUploaderMisses)
	}
	r.uploaders.Add(key, u)
}

// uploaderMayHelp reports whether the uploading node may still have chunks that others lack.
func (r *Router) uploaderMayHelp(key chunk.Key) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	u, ok := r.uploaders.Peek(key)
	return ok && u.node != "" && u.misses < maxUploaderMisses
}

// ToUploader returns a source that reads only from the node that received the upload.
func (r *Router) ToUploader() chunk.Source { return uploaderSource{r} }

type uploaderSource struct{ r *Router }

func (t uploaderSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	nodes := t.r.uploaderNode(ctx, o)
	if len(nodes) == 0 {
		return nil, fmt.Errorf("no node is known that received the upload: %w", chunk.ErrUnavailable)
	}
	st, err := t.r.cfg.Peers.OpenRange(ctx, nodes[0], t.r.newRequest(o, cluster.HomeOwner, true), off, n)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", chunk.ErrUnavailable, err) // a second attempt would fail, too
	}
	return nodeStream{st, nodes[0]}, nil
}
