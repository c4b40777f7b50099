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
)

// RoundTrip returns the time of the fastest query in the last two to three seconds, without I/O. During an outage, the last value
// stays. The result is 0 for SQLite. A server that is slow for each query looks like a distant one; see IsSlow.
func (p *Pool) RoundTrip() time.Duration { return p.roundTrip.get() }

// roundTripMeter has the fastest query of the monitor's current turn, and of the two turns before.
type roundTripMeter struct {
	least atomic.Int64 // of all three turns

	mu    sync.Mutex
	turns [2]time.Duration // the current and the previous turn; 0: no query
}

func (m *roundTripMeter) get() time.Duration { return time.Duration(m.least.Load()) }

func (m *roundTripMeter) isFar() bool { return m.get() >= farRoundTrip }

func (m *roundTripMeter) note(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.turns[0] = shorter(m.turns[0], took)
	m.least.Store(int64(shorter(m.get(), took)))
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
