package disk

import (
	"cmp"
	"context"
	"math"
	"time"

	"glimpse/registry/base/pause"
)

// The default marks. In a disk tier of 1 TiB, they keep 0.5 to 1 GiB free: the writes of about a second.
// More free space has no use, because deleting a chunk takes a small part of the time of writing one, and
// Reserve deletes chunks itself if Prune is late. But it costs hits: in bench/sim, half a percent of the
// space is worth up to 0.3% of the requests.
const (
	DefaultHighMark = 0.9995
	DefaultLowMark  = 0.999
)

// Limits control the size of a tier. They can change while it is open.
type Limits struct {
	Size    int64   // bytes that the tier may use
	MinFree float64 // share of the file system that stays free
	// HighMark and LowMark are shares of the space that the tier may use now. Above the high
	// mark, Prune evicts chunks down to the low mark. 0: the whole space.
	HighMark, LowMark float64
}

func (l Limits) withDefaults() Limits {
	l.HighMark = cmp.Or(l.HighMark, 1)
	l.LowMark = cmp.Or(l.LowMark, l.HighMark)
	return l
}

// SetLimits changes the limits. It evicts nothing: a smaller tier requests a call of Prune.
func (t *Tier) SetLimits(l Limits) {
	t.usage.mu.Lock()
	t.usage.limits, t.usage.limitUpdated = l.withDefaults(), time.Time{}
	t.usage.mu.Unlock()
	t.updateLimit()
}

// PruneRequests returns a channel that has an element when the tier is above its high mark.
func (t *Tier) PruneRequests() <-chan struct{} { return t.pruneRequests }

// Prune evicts the least valuable chunks down to the low mark if the tier is above its high
// mark. So writes find free space, and Reserve evicts nothing. It returns the number of evicted
// chunks.
func (t *Tier) Prune(ctx context.Context) (evicted int, err error) {
	if t.closed.Load() || !t.canRemove() {
		return 0, nil
	}
	t.updateLimit()
	t.fitRetained()
	if !t.isAbove(func(l Limits) float64 { return l.HighMark }) {
		return 0, nil
	}
	for t.isAbove(func(l Limits) float64 { return l.LowMark }) {
		if ctx.Err() != nil {
			return evicted, context.Cause(ctx)
		}
		if !t.canRemove() || !t.evictChunk(t.admitted.Load()) && !t.evictChunk(nil) {
			break
		}
		evicted++
	}
	return evicted, nil
}

// canRemove reports whether an eviction frees space.
func (t *Tier) canRemove() bool {
	fault := t.fault()
	return fault == Healthy || fault == Full
}

// isAbove reports whether the tier uses more than a mark allows.
func (t *Tier) isAbove(mark func(Limits) float64) bool {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	return t.usage.bytes+t.usage.reserved > t.usage.shareLocked(mark(t.usage.limits))
}

// shareLocked returns a share of the space that the tier may use now.
func (u *diskUsage) shareLocked(share float64) int64 {
	return int64(math.Round(share * float64(u.limit)))
}

// requestPruneLocked requests a call of Prune if the tier is above its high mark. The caller
// holds usage.mu.
func (t *Tier) requestPruneLocked() {
	if t.usage.bytes+t.usage.reserved <= t.usage.shareLocked(t.usage.limits.HighMark) {
		return
	}
	pause.Wake(t.pruneRequests)
}
