package engine

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// farRoundTrip is the distance from which a request notices the eight round trips of a new connection.
	farRoundTrip = 2 * time.Millisecond
	// rechecks is the number of further queries after a surprisingly slow one. A busy processor rarely delays all of them.
	rechecks = 2
	// evenAnswers statements, one after the other and with nearly the same time, show a new distance. Load causes uneven times.
	evenAnswers = 2
)

// RoundTrip returns the time of the fastest query in the last two to three seconds, without I/O. A longer distance shows
// earlier, after evenAnswers statements. During an outage, the last value stays. The result is 0 for SQLite.
// A server that is slow for each query looks like a distant one; see IsSlow.
func (p *Pool) RoundTrip() time.Duration { return p.roundTrip.get() }

// roundTripMeter has the fastest query of the monitor's current turn, and of the two turns before.
type roundTripMeter struct {
	least atomic.Int64 // of all three turns

	mu    sync.Mutex
	turns [2]time.Duration // the current and the previous turn; 0: no query
	even  struct {
		count int
		least time.Duration
		end   time.Time // of the last statement that counts
	}
}

func (m *roundTripMeter) get() time.Duration { return time.Duration(m.least.Load()) }

func (m *roundTripMeter) isFar() bool { return m.get() >= farRoundTrip }

func (m *roundTripMeter) note(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.turns[0] = shorter(m.turns[0], took)
	m.least.Store(int64(shorter(m.get(), took)))
	switch e, now := &m.even, time.Now(); {
	case (took - e.least).Abs() > e.least/4:
		e.count, e.least, e.end = 1, took, now
	case now.Sub(e.end) >= took/2: // one pause delays all parallel statements equally
		e.count, e.least, e.end = e.count+1, min(e.least, took), now
		if e.count == evenAnswers && e.least > 2*m.get()+5*farRoundTrip {
			m.turns = [2]time.Duration{e.least}
			m.least.Store(int64(e.least))
		}
	}
}

// isRising reports whether all queries of the current turn were slow. Only a probe can tell distance from hard work.
func (m *roundTripMeter) isRising() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.turns[0] > m.get()*3/2+farRoundTrip/2
}

func (m *roundTripMeter) endTurn() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.turns[0] > 0 {
		m.least.Store(int64(shorter(m.turns[0], m.turns[1])))
		m.turns = [2]time.Duration{0, m.turns[0]}
	}
}

// shorter is min for times where 0 means unknown.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}
