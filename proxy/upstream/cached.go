package upstream

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// CachedData is the data of the upstream service in the cache of this node.
type CachedData struct {
	cfg    *settings
	tasks  *tasks
	images *imageTable
	cache  Cache
}

// Bind sets the cache through which images are read. It must be called before the first download.
func (c *CachedData) Bind(cache Cache) { c.cache = cache }

// CachedImage is an image of which this node has data.
type CachedImage struct {
	ID     string `json:"id"`
	Size   int64  `json:"size"`   // bytes
	Cached int64  `json:"cached"` // bytes on this node
}

// CachedImages returns the images of which this node has data, the largest first.
func (c *CachedData) CachedImages() []CachedImage {
	found, g := map[string]*CachedImage{}, c.cfg.Geometry
	for _, o := range c.cache.Objects() {
		id, part, _ := strings.Cut(o.Ref, "/")
		if part != dataPart && part != rangePart {
			continue
		}
		m := found[id]
		if m == nil {
			m = &CachedImage{ID: id, Size: o.Size}
			found[id] = m
		}
		for i := range g.ChunkCount(o.Size) {
			if c.cache.IsResident(o, i) {
				m.Cached += g.ChunkLen(i, o.Size)
			}
		}
	}
	list := make([]CachedImage, 0, len(found))
	for _, m := range found {
		list = append(list, *m)
	}
	slices.SortFunc(list, func(a, b CachedImage) int { return cmp.Or(cmp.Compare(b.Cached, a.Cached), cmp.Compare(a.ID, b.ID)) })
	return list
}

// RemoveCached removes the data of an image, or with "" of all, from the cache of this node, if there is any.
func (c *CachedData) RemoveCached(imageID string) (found bool) {
	for _, o := range c.cache.Objects() {
		if imageID == "" || o.ImageID() == imageID {
			c.cache.Drop(o.Key)
			found = true
		}
	}
	return found
}

// reject drops wrong data of an image on all nodes, and waits until they have done it.
func (c *CachedData) reject(imageID string) {
	c.cfg.Log.Error("data of an image was wrong and is dropped from the caches: compare the image's file in the store of the upstream service with os_hash_value", "image", imageID)
	c.Forget(imageID)
	if c.cfg.Peers != nil {
		c.cfg.Peers.Forget(c.tasks.ctx, imageID)
	}
}

// Forget drops the data of an image from the cache of this node.
func (c *CachedData) Forget(imageID string) {
	var r record
	c.images.update(imageID, func(m *imageState) { r, m.rejected, m.content = m.record, time.Now(), content{} })
	if r.ID != "" { // also the chunks that are on their way
		for _, part := range []string{dataPart, digestsPart} {
			c.cache.Drop(r.object(part, c.cfg.Geometry).Key)
		}
	}
	c.RemoveCached(imageID)
}

// RenamingCache is a cache whose objects can get new keys.
type RenamingCache interface {
	Cache
	Rename(from chunk.Key, to chunk.Object)
}

// Adopt lets a node with a database use the data that it has cached in front of the Glance of that
// database. The data gets the keys that the images have in the database. Data that no longer belongs to an
// image is dropped. If the database or the store does not answer, Adopt does nothing until the next start.
func Adopt(
	ctx context.Context, cache RenamingCache, g chunk.Geometry, images origin.Images, source *origin.Resolver,
) (adopted int) {
	for _, o := range cache.Objects() {
		part := o.Ref[strings.LastIndexByte(o.Ref, '/')+1:]
		if part != dataPart && part != digestsPart && part != rangePart {
			continue
		}
		m, err := images.Get(ctx, o.ImageID())
		if err != nil && image.KindOf(err) != image.NotFound || ctx.Err() != nil {
			continue
		}
		to, err := findAdopted(ctx, cache, g, o, m, source)
		switch {
		case err == nil && part != digestsPart:
			cache.Rename(o.Key, to)
			adopted++
		case !origin.IsOutage(err) && ctx.Err() == nil:
			cache.Drop(o.Key)
		}
	}
	return adopted
}

// findAdopted returns the object of an image in the database if it has the data of o, or else chunk.ErrChanged.
func findAdopted(
	ctx context.Context, cache Cache, g chunk.Geometry, o chunk.Object, m image.Image, source *origin.Resolver,
) (to chunk.Object, err error) {
	r := record{ID: m.ID, Updated: m.UpdatedAt.Format(time.RFC3339)}
	if m.Size != nil {
		r.Size = *m.Size
	}
	if m.HashAlgo != nil && m.HashValue != nil {
		r.HashAlgo, r.Hash = *m.HashAlgo, *m.HashValue
	}
	if m.Checksum != nil {
		r.Checksum = *m.Checksum
	}
	if r.object(dataPart, g).Key != o.Key {
		return to, chunk.ErrChanged
	}
	found, err := source.Resolve(ctx, m)
	if err != nil || found.Object.Size != o.Size {
		return to, cmp.Or(err, chunk.ErrChanged)
	}
	// Other images can share the key of hashed data, so each chunk must have the digest in the manifest.
	if found.Object.Key.IsContent() {
		err = compareManifest(ctx, cache, g, o, found.Object.Key, source)
	}
	return found.Object, err
}

func compareManifest(
	ctx context.Context, cache Cache, g chunk.Geometry, o chunk.Object, key chunk.Key, source *origin.Resolver,
) error {
	count := g.ChunkCount(o.Size)
	for i, have := range cache.Digests(o.Key, count) {
		want, err := source.Segment(ctx, key, i, count)
		if err != nil || len(want) != len(have) {
			return cmp.Or(err, chunk.ErrChanged)
		}
		for k := range have.ChunkCount() {
			d, _, known := have.Digest(k)
			if w, _, _ := want.Digest(k); known && !bytes.Equal(d[:], w[:]) {
				return chunk.ErrChanged
			}
		}
	}
	return nil
}
