package disk

import (
	"sync"
	"time"
)

const (
	// limitInterval is the time between two checks of the free space. In that time a disk
	// writes a few GB, which is less than the share that stays free.
	limitInterval = time.Second
	maxEvictions  = 64 // for one reservation

	fileOverhead = 256     // bytes of a key and a footer, approximately
	pageSize     = 4 << 10 // unit in which file systems allocate space
)

// diskCost returns the disk space that the file of a chunk with n bytes needs.
func diskCost(n int) int64 {
	c := int64(n) + int64(4*blockCount(n)) + fileOverhead
	return (c + pageSize - 1) / pageSize * pageSize
}

// diskUsage is the state of the disk space.
type diskUsage struct {
	mu              sync.Mutex
	bytes, reserved int64
	limits          Limits
	limit           int64 // bytes that the tier may use now
	limitUpdated    time.Time
	unclean         bool // the last stop was not clean
}

// pin counts the open Chunks of a file. It is guarded by diskUsage.mu.
type pin struct {
	index   uint32 // of the chunk
	count   int
	deleted bool  // the last Close releases the space
	cost    int64 // see diskCost
}

// CancelReservation releases the space of a reservation that is not used.
func (t *Tier) CancelReservation(n int) { t.adjustUsage(0, -diskCost(n)) }

func (t *Tier) tryReserve(cost int64, belowLowMark bool) bool {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	limit := t.usage.limit
	if belowLowMark {
		limit = t.usage.shareLocked(t.usage.limits.LowMark)
	}
	if t.usage.bytes+t.usage.reserved+cost > limit {
		return false
	}
	t.usage.reserved += cost
	t.requestPruneLocked()
	return true
}

// adjustUsage adds to the used and the reserved bytes.
func (t *Tier) adjustUsage(bytes, reserved int64) {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	t.usage.bytes += bytes
	t.usage.reserved = max(0, t.usage.reserved+reserved)
}

// updateLimit computes the limit from the free space of the file system, at most once in each
// limitInterval.
func (t *Tier) updateLimit() {
	t.usage.mu.Lock()
	if time.Since(t.usage.limitUpdated) < limitInterval || t.fs().stopped() {
		t.usage.mu.Unlock()
		return
	}
	t.usage.limitUpdated = time.Now()
	t.usage.mu.Unlock()
	free, total, err := t.fs().FreeSpace(t.dir)
	if err != nil {
		t.recordFailure(err)
		return
	}
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	keepFree := int64(t.usage.limits.MinFree * float64(total))
	t.usage.limit = max(0, min(t.usage.limits.Size, t.usage.bytes+free-keepFree))
	t.requestPruneLocked()
}
