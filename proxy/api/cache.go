package api

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"glimpse/registry"
	"glimpse/registry/image"
)

// queueDelay is the time before a node begins to read a queued image. Clients look for the
// image in the queue after they have added it.
const queueDelay = 2 * time.Second

// Caches are the caches of all nodes.
type Caches interface {
	registry.CacheQueue
	// CachedImages returns one image, or all images if imageID is "".
	CachedImages(ctx context.Context, imageID string) ([]registry.CachedImage, error)
	// RemoveCachedImages removes images. "" stands for all images.
	RemoveCachedImages(ctx context.Context, imageIDs ...string) error
	// PruneCachedImages removes the data of deleted images.
	PruneCachedImages(ctx context.Context) (objects int, bytes int64, err error)
}

// addCacheRoutes adds the cache API of Glance, in its current and in its legacy form. In
// Glance, each node answers for itself. Here, all requests apply to the caches of all nodes.
func addCacheRoutes(get func(string, handlerFunc), add func(method, path string, fn handlerFunc)) {
	get("/v2/cache", listCache)
	add("DELETE", "/v2/cache", withTimeout(clearCache))
	add("PUT", "/v2/cache/{id}", withTimeout(queueCacheImage))
	add("DELETE", "/v2/cache/{id}", withTimeout(removeCacheImage))
	add("POST", "/v2/cache/clean", withTimeout(cleanCache))
	add("POST", "/v2/cache/prune", withTimeout(pruneCache))
	get("/v2/cache/nodes/{id}", listCacheNodes)

	legacy := func(method, path string, fn handlerFunc) {
		add(method, path, withTimeout(func(r *request) error {
			if err := r.caller.checkPolicyOnTarget("manage_image_cache", nil); err != nil {
				return err
			}
			return fn(r)
		}))
	}
	legacy("GET", "/v2/cached_images", listCachedImages)
	legacy("DELETE", "/v2/cached_images", removeCachedImages)
	legacy("DELETE", "/v2/cached_images/{id}", removeCachedImage)
	legacy("GET", "/v2/queued_images", listQueuedImages)
	legacy("DELETE", "/v2/queued_images", unqueueImages)
	legacy("PUT", "/v2/queued_images/{id}", queueImage)
	legacy("DELETE", "/v2/queued_images/{id}", unqueueImage)
}

// cachedImages returns the images that are completely in the cache, in Glance's format.
func (r *request) cachedImages() ([]map[string]any, error) {
	all, err := r.server.cfg.Caches.CachedImages(r.ctx, "")
	list := make([]map[string]any, 0, len(all))
	for _, m := range all {
		list = append(list, map[string]any{
			"image_id": m.ID, "hits": m.Hits, "size": m.Size,
			"last_accessed": epochSeconds(m.LastRead), "last_modified": epochSeconds(m.CachedAt),
		})
	}
	return list, err
}

func epochSeconds(t time.Time) float64 { return float64(t.UnixMicro()) / 1e6 }

func (r *request) queuedImages() ([]string, error) {
	ids, err := r.server.cfg.Caches.QueuedImages(r.ctx)
	if ids == nil {
		ids = []string{}
	}
	return ids, err
}

// listCache reads the queue first. An image leaves the queue after its data is cached, so it
// is always in one of the lists.
func listCache(r *request) error {
	if err := r.caller.checkPolicyOnTarget("cache_list", nil); err != nil {
		return err
	}
	queued, err := r.queuedImages()
	if err != nil {
		return err
	}
	cached, err := r.cachedImages()
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"cached_images": cached, "queued_images": queued})
}

// clearCache removes all images from the caches, from the queue, or from both.
func clearCache(r *request) error {
	if err := r.caller.checkPolicyOnTarget("cache_delete", nil); err != nil {
		return err
	}
	target := strings.ToLower(r.header("X-Image-Cache-Clear-Target"))
	if target != "" && target != "cache" && target != "queue" {
		return image.Errorf(image.Invalid, "If provided 'x-image-cache-clear-target' must be 'cache', 'queue' or empty string.")
	}
	if target != "cache" {
		if _, err := r.server.cfg.Caches.UnqueueImages(r.ctx, ""); err != nil {
			return err
		}
	}
	if target != "queue" {
		if err := r.server.cfg.Caches.RemoveCachedImages(r.ctx, ""); err != nil {
			return err
		}
	}
	return r.respondEmpty(fasthttp.StatusNoContent)
}

// loadCacheImage returns the image of the path if the caller sees it and the rule allows the
// action.
func (r *request) loadCacheImage(rule string) (image.Image, error) {
	m, err := r.loadVisibleImage()
	if err != nil {
		return m, err
	}
	return m, r.caller.checkPolicy(rule, m)
}

func queueCacheImage(r *request) error {
	m, err := r.loadCacheImage("cache_image")
	if err != nil {
		return err
	}
	if m.Status != image.Active {
		return image.Errorf(image.Invalid, "Only images with status active can be targeted for queueing")
	}
	if err := r.server.cfg.Caches.QueueImage(r.ctx, m.ID, queueDelay); err != nil {
		return err
	}
	return r.respondEmpty(fasthttp.StatusAccepted)
}

// removeCacheImage removes an image from the queue and from the caches. As in Glance, a
// deleted image can still be removed from the queue.
func removeCacheImage(r *request) error {
	id, err := r.pathParam("id")
	if err != nil {
		return err
	}
	m, err := r.loadCacheImage("cache_delete")
	if err != nil && image.KindOf(err) == image.NotFound && r.caller.allowsTarget("cache_delete", nil) {
		queued, qerr := r.queuedImages()
		if qerr != nil {
			return qerr
		}
		if slices.Contains(queued, id) {
			m.ID, err = id, nil
		}
	}
	if err != nil {
		return err
	}
	if err := removeEverywhere(r, m.ID); err != nil {
		return err
	}
	return r.respondEmpty(fasthttp.StatusNoContent)
}

// removeEverywhere removes an image from the queue first, so that no node reads it again.
func removeEverywhere(r *request, id string) error {
	if _, err := r.server.cfg.Caches.UnqueueImages(r.ctx, id); err != nil {
		return err
	}
	return r.server.cfg.Caches.RemoveCachedImages(r.ctx, id)
}

// cleanCache has nothing to do. Glance removes incomplete files here; the nodes of Glimpse
// remove incomplete and damaged data on their own.
func cleanCache(r *request) error {
	if err := r.caller.checkPolicyOnTarget("cache_clean", nil); err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, nil)
}

// pruneCache removes the data of deleted images. The caches never exceed their configured
// size, so nothing else has to be removed.
func pruneCache(r *request) error {
	if err := r.caller.checkPolicyOnTarget("cache_prune", nil); err != nil {
		return err
	}
	objects, bytes, err := r.server.cfg.Caches.PruneCachedImages(r.ctx)
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"total_files_pruned": objects, "total_bytes_pruned": bytes})
}

// listCacheNodes lists the nodes that have a part of a cached image. As in Glance, the rule does not
// depend on the image, and is checked first.
func listCacheNodes(r *request) error {
	if err := r.caller.checkPolicyOnTarget("list_cached_nodes", nil); err != nil {
		return err
	}
	m, err := r.loadVisibleImage()
	if err != nil {
		return err
	}
	all, err := r.server.cfg.Caches.CachedImages(r.ctx, m.ID)
	if err != nil {
		return err
	}
	urls := []string{}
	for _, m := range all {
		for _, address := range m.Nodes {
			if address != "" {
				urls = append(urls, "http://"+address)
			}
		}
	}
	return r.respondJSON(fasthttp.StatusOK, urls)
}

func listCachedImages(r *request) error {
	cached, err := r.cachedImages()
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"cached_images": cached})
}

func removeCachedImages(r *request) error {
	all, err := r.server.cfg.Caches.CachedImages(r.ctx, "")
	if err != nil {
		return err
	}
	if err := r.server.cfg.Caches.RemoveCachedImages(r.ctx, ""); err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"num_deleted": len(all)})
}

// withLegacyID calls fn with the image id of the path. As in Glance, the legacy requests
// accept ids of images that don't exist.
func withLegacyID(r *request, fn func(Caches, string) error) error {
	id, err := r.pathParam("id")
	if err != nil {
		return err
	}
	if image.IsID(id) { // no image has another id
		if err := fn(r.server.cfg.Caches, id); err != nil {
			return err
		}
	}
	return r.respondJSON(fasthttp.StatusOK, nil)
}

func removeCachedImage(r *request) error {
	return withLegacyID(r, func(c Caches, id string) error { return c.RemoveCachedImages(r.ctx, id) })
}

func listQueuedImages(r *request) error {
	queued, err := r.queuedImages()
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"queued_images": queued})
}

func unqueueImages(r *request) error {
	n, err := r.server.cfg.Caches.UnqueueImages(r.ctx, "")
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"num_deleted": n})
}

func queueImage(r *request) error {
	return withLegacyID(r, func(c Caches, id string) error { return c.QueueImage(r.ctx, id, queueDelay) })
}

func unqueueImage(r *request) error {
	return withLegacyID(r, func(c Caches, id string) error {
		_, err := c.UnqueueImages(r.ctx, id)
		return err
	})
}
