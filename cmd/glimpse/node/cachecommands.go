package node

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/caching"
	"glimpse/registry"
)

const (
	allCachesPath    = "/cache"
	pruneCachesPath  = "/cache/prune"
	unusedImagesPath = "/cache/unused"
)

// cacheCommands are the requests of glimpse cache that need the caches of all nodes.
type cacheCommands struct{ caching *caching.Service }

// PrunedObjects are the cached objects of deleted images.
type PrunedObjects struct {
	Count int   `json:"count"`
	Bytes int64 `json:"bytes"`
}

func (c cacheCommands) registerHandlers(mux *http.ServeMux) {
	mux.HandleFunc("GET "+allCachesPath, func(w http.ResponseWriter, r *http.Request) {
		all, err := c.caching.CachedImages(r.Context(), "")
		writeJSON(w, all, err)
	})
	mux.HandleFunc("GET "+unusedImagesPath, func(w http.ResponseWriter, r *http.Request) {
		age, err := time.ParseDuration(r.URL.Query().Get("age"))
		if err != nil {
			writeJSON(w, nil, errInvalidRequest)
			return
		}
		n, err := c.caching.CountUnused(r.Context(), age)
		writeJSON(w, n, err)
	})
	handleCommand(mux, pruneCachesPath, func(ctx context.Context, _ struct{}) (any, error) {
		objects, bytes, err := c.caching.PruneCachedImages(ctx)
		return PrunedObjects{objects, bytes}, err
	})
}

// AllCaches are the caches of all nodes, for commands. The node on this machine asks the other ones. Without such a node, the
// lists come through the database, which takes some seconds.
type AllCaches struct {
	Config config.Config
	DB     registry.ImageCaches
}

// askNode reports whether the node on this machine has answered. A node with another database is not asked.
func (a AllCaches) askNode(ctx context.Context, method, path string, body, into any) bool {
	id, _ := readNodeID(a.Config.DataDir) // "" after an error
	nodes, _, _ := a.DB.CachingNodes(ctx) // the next call of the database reports an error
	if !slices.ContainsFunc(nodes, func(n registry.CachingNode) bool { return n.ID == id }) {
		return false
	}
	n, err := NewOpsClient(a.Config, OpsCredentials{})
	if err != nil {
		return false
	}
	defer n.Close()
	return n.call(ctx, method, path, body, into) == nil
}

// List returns the images that the nodes have together.
func (a AllCaches) List(ctx context.Context) (list []registry.CachedImage, err error) {
	if a.askNode(ctx, http.MethodGet, allCachesPath, nil, &list) {
		return list, nil
	}
	return caching.FromRegistry(a.DB).CachedImages(ctx, "")
}

// Prune removes the cached data of deleted images from all nodes.
func (a AllCaches) Prune(ctx context.Context) (p PrunedObjects, err error) {
	if !a.askNode(ctx, http.MethodPost, pruneCachesPath, struct{}{}, &p) {
		p.Count, p.Bytes, err = caching.FromRegistry(a.DB).PruneCachedImages(ctx)
	}
	return p, err
}

// countUnused counts the images that were deleted longer than age ago and still have data in the caches.
func (a AllCaches) countUnused(ctx context.Context, age time.Duration) (n int, err error) {
	if a.askNode(ctx, http.MethodGet, unusedImagesPath+"?age="+url.QueryEscape(age.String()), nil, &n) {
		return n, nil
	}
	return caching.FromRegistry(a.DB).CountUnused(ctx, age)
}
