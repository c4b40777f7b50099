package node

import (
	"context"
	"errors"
	"runtime/debug"

	"glimpse/cachestore"
	"glimpse/cachestore/disk"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/memlimit"
	"glimpse/proxy/images/operations"
	"glimpse/registry/base/settings"
)

// applyMemoryPlan sets the size of the memory cache and the limit of the heap, which contains the index of the disk cache.
// memlimit.HeapLimit has accepted c.
func (n *Node) applyMemoryPlan(ctx context.Context, c config.Cache) {
	heap, _ := memlimit.HeapLimit(c.Memory.Size)
	isEnough := func(buffers int64) bool {
		return buffers >= cachestore.MinBuffers*n.settings.Geometry.ChunkSize && n.checkParts(buffers) == nil
	}
	fitting, index := memlimit.FitIntoOwnCgroup(ctx, memlimit.Plan{Buffers: int64(c.Memory.Size), Heap: heap}, isEnough, n.log), n.indexMemory(c.Disk)
	plan := memlimit.GrowHeap(fitting, memlimit.MinHeap+index, isEnough)
	memlimit.LimitHeap(plan.Heap)
	if err := n.cache.ResizeMemory(plan.Buffers); err != nil {
		n.log.ErrorContext(ctx, "cache.memory.size was not changed", "error", err)
	}
	if plan != fitting {
		n.log.WarnContext(ctx, "the memory cache is smaller than cache.memory.size, because the index of the disk cache needs the rest: "+
			"give the node more memory", "memory_cache", settings.Size(plan.Buffers).String(), "index", settings.Size(index).String())
	}
	if limit := debug.SetMemoryLimit(-1); limit < memlimit.MinHeap+index {
		n.log.WarnContext(ctx, "the limit of the heap is too low for a full disk cache, so the node can become slow or be killed: "+
			"give it more memory, raise GOMEMLIMIT if it is set, or reduce cache.disk.size",
			"limit", settings.Size(limit).String(), "needed", settings.Size(memlimit.MinHeap+index).String())
	}
}

// indexMemory returns the memory for the index of a full disk cache, in whole MiB. A size above that of the file system counts
// as the latter.
func (n *Node) indexMemory(c config.DiskCache) int64 {
	if n.config.Cache.Disk.Size == 0 { // a new disk cache opens only after a restart
		return 0
	}
	size := int64(c.Size)
	if _, total, err := n.cache.DiskSpace(); err == nil {
		size = min(size, total)
	}
	chunks := max(size/n.settings.Geometry.ChunkSize, n.cache.Stats().DiskChunks) // small images have small chunks
	return chunks * disk.MemoryPerChunk >> 20 << 20
}

// checkParts returns an error if the parts of uploads to a store don't fit into a memory cache of this size.
func (n *Node) checkParts(buffers int64) error {
	var errs []error
	g := n.settings.Geometry
	for _, st := range n.stores.All() {
		errs = append(errs, operations.CheckPart(st.ID, st.Backend.Caps().PartSize, cachestore.UploadQuota(buffers, g), g))
	}
	return errors.Join(errs...)
}
