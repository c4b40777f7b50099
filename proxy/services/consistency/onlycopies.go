package consistency

import (
	"context"
	"slices"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
)

// MaxOnlyCopies limits the result of a search for only copies.
const MaxOnlyCopies = 10_000

// OnlyCopy is a file in the folder of one node, whose image has no copy that the other nodes can read.
type OnlyCopy struct{ ImageID, Store, Node string }

// OnlyCopies finds the images that depend on single nodes. Caches are no copies, because they drop data at any time.
type OnlyCopies struct {
	Registry registry.NodeFiles
	Stores   *origin.Stores
	Running  []string // ids of the nodes whose folders count
}

// OnAbsentNodes returns the images that only nodes outside of Running have.
func (c OnlyCopies) OnAbsentNodes(ctx context.Context) ([]OnlyCopy, error) {
	return c.find(ctx, append([]string{""}, c.Running...), func(f registry.NodeFile) (string, error) { return f.Node, nil })
}

// OnThisNode returns the images that this node has, and none of Running.
func (c OnlyCopies) OnThisNode(ctx context.Context, self string) ([]OnlyCopy, error) {
	return c.find(ctx, c.Running, func(f registry.NodeFile) (string, error) {
		if f.Node == self {
			return self, nil
		}
		if f.Node != "" {
			return "", nil
		}
		// A Glance notes no node for its files.
		_, err := c.Stores.Of(f.Location).Backend.Stat(ctx, origin.Locator(f.ImageID, f.Location))
		//mutate:true TestOnlyCopiesAreThoseThatNoRunningNodeCanRead
		if origin.LacksFile(err) {
			return "", nil
		}
		return self, err
	})
}

// find reads the files of all nodes except those in skip. nodeOf returns "" for files that don't matter.
func (c OnlyCopies) find(ctx context.Context, skip []string, nodeOf func(registry.NodeFile) (string, error)) (found []OnlyCopy, err error) {
	if !slices.ContainsFunc(c.Stores.All(), func(st origin.Store) bool { return st.Unshared }) {
		return nil, nil
	}
	for after := int64(0); len(found) < MaxOnlyCopies; {
		page, err := c.Registry.FilesOutside(ctx, skip, after, batch)
		if err != nil {
			return nil, err
		}
		var files []registry.NodeFile
		for _, f := range page {
			after = f.ID
			if !origin.IsReadable(f.Location) || !c.isUnshared(f.ImageLocation) {
				continue
			}
			if f.Node, err = nodeOf(f); err != nil {
				return nil, err
			}
			if f.Node != "" {
				files = append(files, f)
			}
		}
		if found, err = c.appendOnlyCopies(ctx, found, files); err != nil || len(page) < batch {
			return found, err
		}
	}
	return found, nil
}

// isUnshared asks the configuration, because a location keeps its node when the operator shares the folder.
func (c OnlyCopies) isUnshared(l registry.ImageLocation) bool {
	st := c.Stores.Of(l.Location)
	return st != nil && st.Unshared
}

// appendOnlyCopies adds one file of each image that has no other copy.
func (c OnlyCopies) appendOnlyCopies(ctx context.Context, found []OnlyCopy, files []registry.NodeFile) ([]OnlyCopy, error) {
	if len(files) == 0 {
		return found, nil
	}
	var ids []string
	lost, skip := map[int64]bool{}, map[string]bool{}
	for _, f := range files {
		ids, lost[f.ID] = append(ids, f.ImageID), true
	}
	for _, o := range found {
		skip[o.ImageID] = true
	}
	images, err := c.Registry.ObjectOwners(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, l := range images.Locations {
		if lost[l.ID] || !origin.IsReadable(l.Location) {
			continue
		}
		node := ""
		if c.isUnshared(l) {
			if node, err = c.Registry.Holder(ctx, l.ID); err != nil {
				return nil, err
			}
		}
		//mutate:true TestOnlyCopiesAreThoseThatNoRunningNodeCanRead
		if node == "" || slices.Contains(c.Running, node) {
			skip[l.ImageID] = true
		}
	}
	for _, f := range files {
		if !skip[f.ImageID] && len(found) < MaxOnlyCopies {
			found, skip[f.ImageID] = append(found, OnlyCopy{f.ImageID, c.Stores.Of(f.Location).ID, f.Node}), true
		}
	}
	return found, nil
}
