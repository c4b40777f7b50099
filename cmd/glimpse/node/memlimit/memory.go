// Package memlimit finds the memory that the machine and the cgroups allow, and divides it between the memory cache and
// the heap of Go.
package memlimit

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sort"
	"strconv"
	"strings"

	"glimpse/registry/base/settings"
)

// Plan divides the memory of a node, in bytes.
type Plan struct {
	Buffers int64 // the memory cache, which is outside the heap
	Heap    int64 // limit for the Go runtime
}

// GrowHeap takes the memory that the heap lacks from the buffers, but at most half of them. A refusal would stop a node that
// an earlier version has started. isEnough reports whether the node can work with fewer buffers.
func GrowHeap(configured Plan, neededHeap int64, isEnough func(buffers int64) bool) Plan {
	moved := min(neededHeap-configured.Heap, configured.Buffers/2)
	if moved <= 0 || !isEnough(configured.Buffers-moved) {
		return configured
	}
	return Plan{configured.Buffers - moved, configured.Heap + moved}
}

// fitMemory returns the plan for a limit of memory. The buffers shrink as far as the node can work with them. The plan can
// exceed a very low limit: an earlier version did not see the limit and has started, so this version must start too.
func fitMemory(configured Plan, limit int64, isEnough func(buffers int64) bool) Plan {
	usable, buffers := limit/10*9, configured.Buffers
	if usable-buffers < MinHeap {
		wanted := max(0, usable-min(max(usable/4, MinHeap), roomyHeap)) >> 20
		more := sort.Search(int(buffers>>20-wanted), func(i int) bool { return isEnough((wanted + int64(i)) << 20) })
		buffers = min(buffers, (wanted+int64(more))<<20)
	}
	return Plan{buffers, min(configured.Heap+configured.Buffers-buffers, max(usable-buffers, MinHeap))}
}

// FitIntoOwnCgroup is fitMemory for the cgroup of this process. It warns if the limit is too low for the configuration.
func FitIntoOwnCgroup(ctx context.Context, configured Plan, isEnough func(buffers int64) bool, log *slog.Logger) Plan {
	limit := cgroupLimit("/")
	//mutate:true cmd/glimpse/commands.TestLimitOfOwnCgroupShrinksMemoryCache
	if limit == math.MaxInt64 {
		return configured
	}
	plan := fitMemory(configured, limit, isEnough)
	if configured.Buffers+MinHeap > limit/10*9 {
		log.WarnContext(ctx, "cache.memory.size is too large for the memory limit of the node's cgroup, so the memory cache shrinks as far as "+
			"it can", "remedy", "raise the limit (MemoryMax= of systemd), or reduce cache.memory.size",
			"limit", settings.Size(limit).String(), "memory_cache", settings.Size(plan.Buffers).String())
	}
	return plan
}

// LimitHeap sets the memory limit of the Go runtime, unless the operator has set one.
func LimitHeap(bytes int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(bytes)
	}
}

const (
	// MinHeap is the memory for records, tokens and connections. With less, the garbage collector would never rest.
	MinHeap = 64 << 20
	// roomyHeap also has room for large lists and for uploads in parts.
	roomyHeap = 512 << 20
)

// HeapLimit returns the memory limit for the Go runtime: 90% of the memory, without the buffers outside the heap.
func HeapLimit(slabs settings.Size) (int64, error) {
	total, ok := memoryLimit("/")
	if !ok {
		return math.MaxInt64, nil // no limit
	}
	heap := total/10*9 - int64(slabs)
	if heap < MinHeap {
		return 0, fmt.Errorf("cache.memory.size: %s leaves too little of the %s that this node may use; set it to %s or less",
			slabs, settings.Size(total), settings.Size(max(0, total/10*9-MinHeap)))
	}
	return heap, nil
}

// memoryLimit returns the memory of the machine or the limit of its container. Tests use a root other than "/".
func memoryLimit(root string) (int64, bool) {
	least := min(containerLimit(root), machineMemory(root))
	return least, least != math.MaxInt64
}

// MinUnsent returns the unsent bytes that the socket of each download may have at least. Under a memory limit, it is 0:
// the limit includes these bytes. Without one, CPU time matters more, and 256 KiB need up to twice as much of it.
func MinUnsent() int { return minUnsent("/") }

func minUnsent(root string) int {
	if min(containerLimit(root), cgroupLimit(root)) < machineMemory(root) {
		return 0
	}
	return 1 << 20
}

// containerLimit returns the limit of the topmost cgroup that the process sees, or math.MaxInt64.
func containerLimit(root string) int64 {
	least := int64(math.MaxInt64)
	for _, v := range cgroupVersions {
		least = min(least, v.readLimit(root, "/"))
	}
	return least
}

// machineMemory returns math.MaxInt64 if the kernel does not tell.
func machineMemory(root string) int64 {
	least := int64(math.MaxInt64)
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
	return least
}
