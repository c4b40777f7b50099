package origin

import (
	"sync"
	"time"
)

// A slow store is healthy. So a node is slow only by a comparison: it sends one of its reads through another node, which costs the
// store no further byte. If that read is much faster, probes repeat it on this node.
const (
	meterWindow     = 3 * time.Second // of waiting for the store
	compareBelow    = 16 << 20        // bytes per second
	trickleBelow    = 512 << 10       // a running read then moves too, although the data on its way is lost
	compareInterval = 10 * time.Second
	compareBytes    = 4 << 20
	slowFactor      = 4
	minSlowTime     = time.Second * compareBytes / compareBelow
)

// meter measures all reads of an access together, while at least one of them waits.
type meter struct {
	mu       sync.Mutex
	lastData time.Time
	waiting  int
	changed  time.Time     // of waiting
	busy     time.Duration // in the current window
	bytes    int64         // in the current window
	rates    [2]float64    // of the last windows, in bytes per second; 0: unknown, or already compared
	compared time.Time
}

// addWaiting counts a read that begins (1) or ends (-1).
func (m *meter) addWaiting(change, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.waiting > 0 {
		m.busy += now.Sub(m.changed)
	}
	m.waiting, m.changed = m.waiting+change, now
	m.bytes += int64(bytes)
	if m.busy >= meterWindow && bytes > 0 { // so a pause of any length spoils only one window
		m.rates = [2]float64{m.rates[1], float64(m.bytes) / m.busy.Seconds()}
		m.busy, m.bytes = 0, 0
	}
}

// isAwaited reports whether a read for the cache waits for the store.
func (m *meter) isAwaited() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waiting > 0
}

// restart forgets the rates so far.
func (m *meter) restart() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changed, m.busy, m.bytes, m.rates = time.Now(), 0, 0, [2]float64{}
}

// Write notes that data has arrived.
func (m *meter) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastData = time.Now()
	return len(p), nil
}

// quietFor returns the time since the last data.
func (m *meter) quietFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastData)
}

// rateToCompare returns the rate of this node if the caller should compare it with another node, and else 0.
func (m *meter) rateToCompare(below float64) (rate float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	rate = max(m.rates[0], m.rates[1])
	if m.rates[0] == 0 || rate >= below || time.Since(m.compared) < compareInterval {
		return 0
	}
	m.rates, m.compared = [2]float64{}, time.Now()
	return rate
}
