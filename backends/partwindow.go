package backends

import (
	"math"
	"sync"
	"time"
)

const (
	// A window begins with up to firstWidth parts, which have at most firstWidthBytes together.
	firstWidth, firstWidthBytes = 4, 64 << 20
	maxWidth                    = 32
	// The width grows fast until it has to shrink for the first time, because most images have few parts.
	fastGrowth, slowGrowth = 4, 2
	// roundParts is the largest number of measurements that a decision waits for.
	roundParts = 4
	// keptSpeed is the share of its speed that a request must keep in a wider window. In a store at its limit, twice
	// as many requests keep 0.5.
	keptSpeed = 0.7
	// socketBytes may wait in the buffers of a connection. The server seems silent while it reads these bytes.
	socketBytes = 8 << 20
	// The window does not grow for some rounds after it has shrunk.
	minRestRounds, maxRestRounds = 4, 64
	// windowLifetime is the time without parts after which the measurements are outdated.
	windowLifetime = time.Minute
)

// PartWindow finds the width for one store: the number of parts that each upload sends at the same time. The width
// grows while the requests keep their speed. It shrinks if they become slower, and after ErrSlowDown. All uploads
// share the window, because one upload alone would also gain speed at the cost of the others.
type PartWindow struct {
	partSize int64 // the width counts parts of this size
	first    int
	basic    int // see Fallback
	widest   int
	fallback *Fallback

	mu             sync.Mutex
	changed        sync.Cond // the width has changed, or a part has ended
	round          *partRound
	best           float64 // bytes per second of one request
	rest           int     // rounds until the window may grow
	lastRest       int     // 0: the window has never shrunk
	lastUse        time.Time
	held, lastRoom int64 // bytes of the parts of all uploads; see PartGroup.allowed
}

// partRound sums up the measurements of parts that began with the same width.
type partRound struct {
	width, parts int
	bytes        int64
	took         time.Duration
	wasFull      bool // a part had to wait
}

// NewPartWindow returns the window for a store. basic limits the basic width of its uploads.
func NewPartWindow(partSize int64, basic int, f *Fallback) *PartWindow {
	w := &PartWindow{partSize: partSize, widest: maxWidth, fallback: f}
	w.first = int(min(max(firstWidthBytes/partSize, 1), firstWidth))
	w.basic = min(w.first, basic)
	w.changed.L = &w.mu
	return w
}

// KeepNarrow stops the window at its basic width. Call it before the first upload.
func (w *PartWindow) KeepNarrow() { w.first, w.widest = w.basic, w.basic }

// usualTime returns the time of a part at the best speed, or 0.
func (w *PartWindow) usualTime(size int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.best == 0 {
		return 0
	}
	return time.Duration(float64(max(size, w.partSize)) / w.best * float64(time.Second))
}

// enter waits until an upload may send another part. The window guards running, the number of the upload's parts.
// The wait ends at the latest with these parts. isExtra says that the first width had no room for the part.
// Each running part takes fullPart bytes of the window.
func (w *PartWindow) enter(running *int, fullPart, size int64) (r *partRound, isExtra bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if *running == 0 && time.Since(w.lastUse) > windowLifetime {
		w.rest, w.lastRest, w.best, w.lastRoom = 0, 0, 0, 0
		w.beginRound(w.first)
	}
	for int64(*running)*fullPart+min(max(size, 1), fullPart) > int64(w.round.width)*w.partSize ||
		*running >= w.widest || *running >= w.basic && w.fallback.IsNarrow() {
		w.round.wasFull = true
		w.changed.Wait()
	}
	*running++
	w.lastUse = time.Now()
	return w.round, *running > w.first
}

func (w *PartWindow) leave(running *int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*running--
	w.lastUse = time.Now()
	w.changed.Broadcast()
}

func (w *PartWindow) beginRound(width int) {
	w.round = &partRound{width: width}
	w.changed.Broadcast()
}

// slowDown halves the width of a round once, however many of its parts the server refuses.
func (w *PartWindow) slowDown(r *partRound) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if width := max(r.width/2, 1); width < w.round.width {
		w.shrink(width)
	}
}

func (w *PartWindow) shrink(width int) {
	w.lastRest = min(max(2*w.lastRest, minRestRounds), maxRestRounds)
	w.rest = w.lastRest
	if width < w.first { // a rare "slow down" must not keep the window so narrow
		w.rest = minRestRounds
	}
	w.beginRound(width)
}

// measure notes the speed of one part, and chooses the next width at the end of a round.
func (w *PartWindow) measure(r *partRound, bytes int64, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.parts, r.bytes, r.took = r.parts+1, r.bytes+bytes, r.took+took
	if r != w.round || r.parts < min(r.width/2, roundParts) {
		return
	}
	width, speed := r.width, float64(r.bytes)/r.took.Seconds()
	if width <= w.first || speed > w.best {
		w.best = speed
	}
	switch {
	case width >= w.first && w.fallback.IsNarrow():
		width = w.first
	case speed < keptSpeed*w.best: // fewer requests at the best speed have the same rate in total
		w.shrink(max(int(math.Round(float64(width)*speed/w.best)), w.first))
		return
	case w.rest > 0:
		w.rest--
	case r.wasFull:
		width = w.wider(speed)
	}
	w.beginRound(width)
}

// wider returns a width at which no request reaches the timeout, even if the store is at its limit already.
func (w *PartWindow) wider(speed float64) int {
	width, growth := w.round.width, float64(fastGrowth)
	if w.lastRest > 0 {
		growth = slowGrowth
	}
	if width >= w.first {
		growth = min(growth, max(speed*w.fallback.timeout.Seconds()/socketBytes, 1))
	}
	return min(width*int(growth), w.widest)
}
