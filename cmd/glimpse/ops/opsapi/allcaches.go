package opsapi

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/proxy/services/caching"
	"glimpse/registry"
)

// AllCaches are the caches of all nodes, for commands. The node on this machine asks the other ones. Without such a node, the
// lists come through the database, which takes some seconds.
type AllCaches struct {
	Config config.Config
	DB     registry.ImageCaches
}

// askNode reports whether the node on this machine has answered. A node with another database is not asked.
func (a AllCaches) askNode(ctx context.Context, method, path string, body, into any) bool {
	id, _ := datadir.ReadID(a.Config.DataDir) // "" after an error
	nodes, _, _ := a.DB.CachingNodes(ctx)     // the next call of the database reports an error
	if !slices.ContainsFunc(nodes, func(n registry.CachingNode) bool { return n.ID == id }) {
		return false
	}
	n, err := NewClient(a.Config, Credentials{})
	if err != nil {
		return false
	}
	defer n.Close()
	return n.call(ctx, method, path, body, into) == nil
}

// List returns the images that the nodes have together.
func (a AllCaches) List(ctx context.Context) (list []registry.CachedImage, err error) {
	if a.askNode(ctx, http.MethodGet, AllCachesPath, nil, &list) {
		return list, nil
	}
	return caching.FromRegistry(a.DB).CachedImages(ctx, "")
}

// Prune removes the cached data of deleted images from all nodes.
func (a AllCaches) Prune(ctx context.Context) (p PrunedObjects, err error) {
	if !a.askNode(ctx, http.MethodPost, PruneCachesPath, struct{}{}, &p) {
		p.Count, p.Bytes, err = caching.FromRegistry(a.DB).PruneCachedImages(ctx)
	}
	return p, err
}

// CountUnused counts the images that were deleted longer than age ago and still have data in the caches.
func (a AllCaches) CountUnused(ctx context.Context, age time.Duration) (n int, err error) {
	if a.askNode(ctx, http.MethodGet, UnusedImagesPath+"?age="+url.QueryEscape(age.String()), nil, &n) {
		return n, nil
	}
	return caching.FromRegistry(a.DB).CountUnused(ctx, age)
}
