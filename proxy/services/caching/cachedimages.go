package caching

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry"
)

// removalBatch limits the removals of one transaction.
const removalBatch = 1000

// Caches are the caches of all nodes together.
type Caches struct {
	registry registry.ImageCaches
	// lists returns the objects of the nodes that answer: those with these keys or images, or all if names is empty.
	lists func(ctx context.Context, names []string) ([]answer, error)
}

// cacheParts are the parts of objects on all nodes, by the keys of the objects.
type cacheParts map[string][]cachePart

type cachePart struct {
	*registry.CachedObject
	node *answer
}

// refs returns the ids of the images for which nodes have cached the objects.
func (p cacheParts) refs() map[string][]string {
	refs := make(map[string][]string, len(p))
	for key, list := range p {
		for _, o := range list {
			refs[key] = append(refs[key], o.Images...)
		}
		slices.Sort(refs[key])
		refs[key] = slices.Compact(refs[key])
	}
	return refs
}

// CachedImages returns one image, or all images if imageID is "", the last read ones first. The nodes that answer have
// all data of these images together. After RemoveCachedImages has returned, a removed image is missing until a node has
// cached it again, unless a pinned image has the same content.
func (c Caches) CachedImages(ctx context.Context, imageID string) ([]registry.CachedImage, error) {
	parts, err := c.collectParts(ctx, imageID)
	if err != nil {
		return nil, err
	}
	images, err := c.registry.ImagesWithData(ctx, parts.refs())
	if err != nil {
		return nil, err
	}
	found := map[string]registry.CachedImage{}
	for key, ids := range images {
		m, complete := combine(parts[key])
		for _, id := range ids {
			other, exists := found[id]
			if complete && (imageID == "" || id == imageID) && (!exists || m.LastRead.After(other.LastRead)) {
				m.ID = id
				found[id] = m
			}
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b registry.CachedImage) int {
		return cmp.Or(b.LastRead.Compare(a.LastRead), cmp.Compare(a.ID, b.ID))
	}), nil
}

// combine reports whether the nodes have all extents of an object together.
func combine(parts []cachePart) (m registry.CachedImage, complete bool) {
	count := parts[0].Count
	have := make([]byte, (count+7)/8)
	for _, p := range parts {
		for i := range min(len(have), len(p.Extents)) {
			have[i] |= p.Extents[i]
		}
		if m.CachedAt.IsZero() || p.CachedAt.Before(m.CachedAt) {
			m.CachedAt = p.CachedAt
		}
		if p.LastRead.After(m.LastRead) {
			m.LastRead = p.LastRead
		}
		m.Nodes, m.Names = append(m.Nodes, p.node.API), append(m.Names, p.node.Node)
		m.Hits += p.Hits
	}
	m.Size = parts[0].Size
	for i := range count {
		if have[i/8]&(1<<(i%8)) == 0 {
			return m, false
		}
	}
	return m, true
}

// PruneCachedImages requests the removal of data that belongs to no image any more. It returns the number and the
// size of the objects.
func (c Caches) PruneCachedImages(ctx context.Context) (objects int, bytes int64, err error) {
	parts, err := c.collectParts(ctx, "")
	if err != nil {
		return 0, 0, err
	}
	unused, err := c.findUnused(ctx, parts.refs(), 0)
	if err != nil || len(unused) == 0 {
		return 0, 0, err
	}
	removed := map[string]bool{}
	for key, ids := range unused {
		objects++
		bytes += parts[key][0].Size
		for _, id := range ids {
			removed[id] = true
		}
	}
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(removed)), removalBatch) {
		if err := c.registry.RemoveCachedImages(ctx, batch...); err != nil {
			return 0, 0, err
		}
	}
	return objects, bytes, nil
}

// CountUnused counts the images that were deleted longer than age ago and still have data in the caches.
func (c Caches) CountUnused(ctx context.Context, age time.Duration) (int, error) {
	parts, err := c.collectParts(ctx, "")
	if err != nil {
		return 0, err
	}
	unused, err := c.findUnused(ctx, parts.refs(), age)
	images := map[string]bool{}
	for _, ids := range unused {
		for _, id := range ids {
			images[id] = true
		}
	}
	return len(images), err
}

// findUnused returns the cached objects that belong only to images that were deleted longer than age ago. refs and
// the result have the ids of the images by the keys of the objects.
func (c Caches) findUnused(ctx context.Context, refs map[string][]string, age time.Duration) (map[string][]string, error) {
	images, err := c.registry.ImagesWithData(ctx, refs)
	if err != nil {
		return nil, err
	}
	candidates, ids := map[string][]string{}, map[string]bool{}
	for key, list := range refs {
		if len(images[key]) == 0 {
			candidates[key] = list
			for _, id := range list {
				ids[id] = true
			}
		}
	}
	unused, err := c.registry.UnusedImages(ctx, slices.Sorted(maps.Keys(ids)), age)
	for _, id := range unused {
		delete(ids, id)
	}
	maps.DeleteFunc(candidates, func(_ string, list []string) bool {
		return slices.ContainsFunc(list, func(id string) bool { return ids[id] })
	})
	return candidates, err
}

// collectParts asks all nodes for the objects of one image, or for all if imageID is "".
func (c Caches) collectParts(ctx context.Context, imageID string) (parts cacheParts, err error) {
	var names []string
	if imageID != "" {
		if names, err = c.registry.ContentKeys(ctx, imageID); err != nil {
			return nil, err
		}
		names = append(names, imageID)
	}
	nodes, err := c.lists(ctx, names)
	if err != nil || len(nodes) == 0 {
		return nil, err
	}
	slices.SortFunc(nodes, func(a, b answer) int { return cmp.Compare(a.API, b.API) })
	isRemoved, err := c.findRemoved(ctx, nodes)
	if err != nil {
		return nil, err
	}
	parts = cacheParts{}
	for i := range nodes {
		n := &nodes[i]
		for j := range n.Objects {
			if o := &n.Objects[j]; !isRemoved(n, o) {
				parts[o.Key] = append(parts[o.Key], cachePart{o, n})
			}
		}
	}
	return parts, nil
}

// findRemoved returns a function that reports whether a node has yet to remove an object.
func (c Caches) findRemoved(ctx context.Context, nodes []answer) (isRemoved func(*answer, *registry.CachedObject) bool, err error) {
	last := slices.MinFunc(nodes, func(a, b answer) int { return cmp.Compare(a.Removals, b.Removals) }).Removals
	all, names, kept := false, map[string]bool{}, map[string]bool{}
	for {
		r, err := c.registry.CacheRemovals(ctx, last)
		if err != nil {
			return nil, err
		}
		if r.Last == last {
			return func(n *answer, o *registry.CachedObject) bool {
				isOfImage := slices.ContainsFunc(o.Images, func(id string) bool { return names[id] })
				return n.Removals < last && (all || names[o.Key] || isOfImage && !kept[o.Key])
			}, nil
		}
		last, all = r.Last, all || r.All
		for _, name := range slices.Concat(r.Images, r.Keys) {
			if slices.Contains(r.Kept, name) {
				kept[name] = true
			} else {
				names[name] = true
			}
		}
	}
}
