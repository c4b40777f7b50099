package disk

import (
	"sync"
	"time"
)

// The slowest healthy disk: an old hard disk that seeks between all reads is still faster.
const (
	minRate      = 10 << 20 // bytes per second, for all calls together
	seekTime     = 20 * time.Millisecond
	nameCallTime = 30 * time.Millisecond  // to open, rename or remove a file
	listTime     = 200 * time.Microsecond // for each name in a directory
)

const (
	// maxLag is the time by which a disk may fall behind the slowest healthy disk.
	maxLag = 6 * time.Second
	// meterStep is the unit of the lag. A step that comes late counts as one, so a busy or paused process does not blame its disk.
	meterStep = 20 * time.Millisecond
)

func transferTime(bytes int) time.Duration { return time.Duration(bytes) * time.Second / minRate }

// callKind separates the calls, so that fast calls of one kind can't hide slow calls of another kind.
type callKind int

const (
	nameCall callKind = iota
	readCall
	writeCall
	callKinds
)

// meter tells a busy disk from a sick one. The lag grows while calls run. Each finished call reduces the lag by the time that the
// slowest healthy disk needs for the call. So a long queue causes no lag while the disk does enough work.
type meter struct {
	onLag       func(limit time.Duration) // called without the lock
	strictUntil time.Time                 // until then, half of maxLag is the limit

	mu       sync.Mutex
	stepping bool
	kinds    [callKinds]struct {
		running int
		lag     time.Duration
		behind  time.Duration // time with running calls since the lag was 0
	}
}

func (m *meter) begin(kind callKind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kinds[kind].running++
	if !m.stepping {
		m.stepping = true
		time.AfterFunc(meterStep, m.step)
	}
}

// end notes a call that took some time, and for which the slowest healthy disk needs the time worth.
func (m *meter) end(kind callKind, took, worth time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kinds[kind].running--
	for other := range callKinds {
		credit := worth
		if other != kind {
			credit = min(worth, took) // the other calls may have waited behind this one
		}
		m.kinds[other].lag = max(0, m.kinds[other].lag-credit)
	}
}

func (m *meter) step() {
	limit := maxLag
	if time.Now().Before(m.strictUntil) {
		limit /= 2
	}
	if m.addLag(limit) {
		m.onLag(limit)
	}
}

func (m *meter) addLag(limit time.Duration) (reached bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepping = false
	for kind := range callKinds {
		k := &m.kinds[kind]
		if k.running == 0 {
			continue
		}
		m.stepping = true
		if k.lag == 0 {
			k.behind = 0
		}
		k.lag += meterStep
		k.behind += meterStep
		// The lag of a disk that is only a little too slow would need minutes to reach the limit.
		if k.lag >= limit || k.lag >= limit/4 && k.behind >= limit*3/2 {
			return true
		}
	}
	if m.stepping {
		time.AfterFunc(meterStep, m.step)
	}
	return false
}
