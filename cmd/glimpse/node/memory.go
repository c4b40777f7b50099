package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sort"
	"strconv"
	"strings"

	"glimpse/cachestore"
	"glimpse/cachestore/disk"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/operations"
)

// memoryPlan divides the memory of a node, in bytes.
type memoryPlan struct {
	buffers int64 // the memory cache, which is outside the heap
	heap    int64 // limit for the Go runtime
}

// planMemory takes the memory that the heap lacks from the buffers, but at most half of them. A refusal would stop a node that
// an earlier version has started. isEnough reports whether the node can work with fewer buffers.
func planMemory(configured memoryPlan, neededHeap int64, isEnough func(buffers int64) bool) memoryPlan {
	moved := min(neededHeap-configured.heap, configured.buffers/2)
	if moved <= 0 || !isEnough(configured.buffers-moved) {
		return configured
	}
	return memoryPlan{configured.buffers - moved, configured.heap + moved}
}

// fitMemory returns the plan for a limit of memory. The buffers shrink as far as the node can work with them. The plan can
// exceed a very low limit: an earlier version did not see the limit and has started, so this version must start too.
func fitMemory(configured memoryPlan, limit int64, isEnough func(buffers int64) bool) memoryPlan {
	usable, buffers := limit/10*9, configured.buffers
	if usable-buffers < minHeap {
		wanted := max(0, usable-min(max(usable/4, minHeap), roomyHeap)) >> 20
		more := sort.Search(int(buffers>>20-wanted), func(i int) bool { return isEnough((wanted + int64(i)) << 20) })
		buffers = min(buffers, (wanted+int64(more))<<20)
	}
	return memoryPlan{buffers, min(configured.heap+configured.buffers-buffers, max(usable-buffers, minHeap))}
}

// fitIntoOwnCgroup is fitMemory for the cgroup of this process. It warns if the limit is too low for the configuration.
func fitIntoOwnCgroup(ctx context.Context, configured memoryPlan, isEnough func(buffers int64) bool, log *slog.Logger) memoryPlan {
	limit := cgroupLimit("/")
	//mutate:true cmd/glimpse.TestLimitOfOwnCgroupShrinksMemoryCache
	if limit == math.MaxInt64 {
		return configured
	}
	plan := fitMemory(configured, limit, isEnough)
	if configured.buffers+minHeap > limit/10*9 {
		log.WarnContext(ctx, "cache.memory.size is too large for the memory limit of the node's cgroup, so the memory cache shrinks as far as "+
			"it can: raise the limit (MemoryMax= of systemd), or reduce cache.memory.size",
			"limit", config.Bytes(limit).String(), "memory_cache", config.Bytes(plan.buffers).String())
	}
	return plan
}

// applyMemoryPlan sets the size of the memory cache and the limit of the heap, which contains the index of the disk cache.
// heapLimit has accepted c.
func (n *Node) applyMemoryPlan(ctx context.Context, c config.Cache) {
	heap, _ := heapLimit(c.Memory.Size)
	isEnough := func(buffers int64) bool {
		return buffers >= cachestore.MinBuffers*n.settings.geometry.ChunkSize && n.checkParts(buffers) == nil
	}
	fitting, index := fitIntoOwnCgroup(ctx, memoryPlan{int64(c.Memory.Size), heap}, isEnough, n.log), n.indexMemory(c.Disk)
	plan := planMemory(fitting, minHeap+index, isEnough)
	limitHeap(plan.heap)
	if err := n.cache.ResizeMemory(plan.buffers); err != nil {
		n.log.ErrorContext(ctx, "cache.memory.size was not changed", "error", err)
	}
	if plan != fitting {
		n.log.WarnContext(ctx, "the memory cache is smaller than cache.memory.size, because the index of the disk cache needs the rest: "+
			"give the node more memory", "memory_cache", config.Bytes(plan.buffers).String(), "index", config.Bytes(index).String())
	}
	if limit := debug.SetMemoryLimit(-1); limit < minHeap+index {
		n.log.WarnContext(ctx, "the limit of the heap is too low for a full disk cache, so the node can become slow or be killed: "+
			"give it more memory, raise GOMEMLIMIT if it is set, or reduce cache.disk.size",
			"limit", config.Bytes(limit).String(), "needed", config.Bytes(minHeap+index).String())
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
	chunks := max(size/n.settings.geometry.ChunkSize, n.cache.Stats().DiskChunks) // small images have small chunks
	return chunks * disk.MemoryPerChunk >> 20 << 20
}

// checkParts returns an error if the parts of uploads to a store don't fit into a memory cache of this size.
func (n *Node) checkParts(buffers int64) error {
	var errs []error
	g := n.settings.geometry
	for _, st := range n.stores {
		errs = append(errs, operations.CheckPart(st.ID, st.Backend.Caps().PartSize, cachestore.UploadQuota(buffers, g), g))
	}
	return errors.Join(errs...)
}

// limitHeap sets the memory limit of the Go runtime, unless the operator has set one.
func limitHeap(bytes int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(bytes)
	}
}

const (
	// minHeap is the memory for records, tokens and connections. With less, the garbage collector would never rest.
	minHeap = 64 << 20
	// roomyHeap also has room for large lists and for uploads in parts.
	roomyHeap = 512 << 20
)

// heapLimit returns the memory limit for the Go runtime: 90% of the memory, without the buffers outside the heap.
func heapLimit(slabs config.Bytes) (int64, error) {
	total, ok := memoryLimit("/")
	if !ok {
		return math.MaxInt64, nil // no limit
	}
	heap := total/10*9 - int64(slabs)
	if heap < minHeap {
		return 0, fmt.Errorf("cache.memory.size: %s leaves too little of the %s that this node may use; set it to %s or less",
			slabs, config.Bytes(total), config.Bytes(max(0, total/10*9-minHeap)))
	}
	return heap, nil
}

// memoryLimit returns the memory of the machine or the limit of its container. Tests use a root other than "/".
func memoryLimit(root string) (int64, bool) {
	least := int64(math.MaxInt64)
	for _, v := range cgroupVersions {
		least = min(least, v.readLimit(root, "/"))
	}
	if b, err := os.ReadFile(root + "proc/meminfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			f := strings.Fields(line)
			if len(f) < 2 || f[0] != "MemTotal:" {
				continue
			}
			if kb, err := strconv.ParseInt(f[1], 10, 64); err == nil {
				least = min(least, kb<<10)
			}
		}
	}
	return least, least != math.MaxInt64
}
