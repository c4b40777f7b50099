package mount

import (
	"io"
	"maps"
	"slices"
	"sync"
)

// handles keeps the open files or disks behind nodes. All processes that have opened a node share one value. A new
// worker begins without values, and opens them when they are used. So a value may be closed too early, but
// never too late.
type handles[T io.Closer] struct {
	mu     sync.Mutex
	values map[uint64]T
	opens  map[uint64]int
}

func (h *handles[T]) get(node uint64) (value T, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	value, ok = h.values[node]
	return value, ok
}

// nodes returns the nodes that have a value.
func (h *handles[T]) nodes() []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.values))
}

// add stores a value, and returns the one to use: another caller may have been faster.
func (h *handles[T]) add(node uint64, value T) T {
	h.mu.Lock()
	first, exists := h.values[node]
	if !exists {
		if h.values == nil {
			h.values = map[uint64]T{}
		}
		h.values[node] = value
	}
	h.mu.Unlock()
	if exists {
		_ = value.Close()
		return first
	}
	return value
}

// countOpen adds n to the number of processes that have opened a node. The last one closes the value.
func (h *handles[T]) countOpen(node uint64, n int) {
	h.mu.Lock()
	if h.opens == nil {
		h.opens = map[uint64]int{}
	}
	h.opens[node] += n
	last := h.opens[node] <= 0
	h.mu.Unlock()
	if last {
		h.drop(node)
	}
}

// drop closes the value of a node.
func (h *handles[T]) drop(node uint64) {
	h.mu.Lock()
	value, ok := h.values[node]
	delete(h.values, node)
	delete(h.opens, node)
	h.mu.Unlock()
	if ok {
		_ = value.Close() // Fsync reports errors of writes
	}
}
