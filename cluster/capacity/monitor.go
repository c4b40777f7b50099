package capacity

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"glimpse/cluster"
	"glimpse/registry/base/pause"
)

const (
	watchInterval = 500 * time.Millisecond
	// A check is valid for checkTime, unless the rate changes. A slow node that has work looks for its recovery after recoveryTime.
	checkTime, recoveryTime = time.Minute, 10 * time.Second
	// maxBurst checks can follow each other. Then the traffic causes only one in each recoveryTime.
	maxBurst = 5
	// From fastRate, which is 500 Mbit/s, no storm waits for a check. Below idleRate, a node has no work. All rates are bytes per second.
	fastRate, idleRate = 62.5e6, 32 << 10
)

// Traffic describes the connections on which this node sends image data.
type Traffic struct {
	Delivered int64 // bytes since the start
	ToClients int64 // a part of Delivered
	// Machines whose data waits for the network now.
	WaitingPeers, WaitingClients int
}

// isCongested reports whether the link may be full. A single client says too little to be disturbed by a probe.
func (t Traffic) isCongested() bool { return t.WaitingPeers > 0 || t.WaitingClients > 1 }

// Config configures a Monitor.
type Config struct {
	Members  cluster.Members
	FarZones bool // the way to another zone says nothing about the link of a node
	Traffic  func() Traffic
	Limit    func() int64 // of the bytes per second; 0: none
	// Ask sends a question to Monitor.Answer of another node. Discard sends it to Filler, and drops the answer.
	Ask     func(ctx context.Context, id string, question []byte) ([]byte, error)
	Discard func(ctx context.Context, id string, question []byte) error
	Log     *slog.Logger
	// OnFullLink gets the bytes for clients while the link is full. It must not block, and may be nil.
	OnFullLink func(bytes int64)
}

// Monitor measures this node, and knows the slow nodes.
type Monitor struct {
	cfg     Config
	wanted  chan struct{}                      // see Measure
	changed chan struct{}                      // has a value while the other nodes lack the last verdict
	probing chan struct{}                      // has a value during a probe
	slow    atomic.Pointer[map[string]verdict] // by id; replaced under mu

	mu       sync.Mutex
	last     measurement
	checked  time.Time
	linkRate float64 // of the last probe that has filled the link; 0: unknown

	stormBegin, stormSeen time.Time // see ClientsNeedLink
}

// New returns a monitor, whose owner calls Run.
func New(c Config) *Monitor {
	m := &Monitor{cfg: c, wanted: make(chan struct{}, 1), changed: make(chan struct{}, 1), probing: make(chan struct{}, 1)}
	m.slow.Store(&map[string]verdict{})
	return m
}

// Slowdown returns the factor by which a node is slower than the usual comparable one, at least 1. It takes no lock.
func (m *Monitor) Slowdown(id string) float64 { return max((*m.slow.Load())[id].Slowdown, 1) }

func (m *Monitor) ownSlowdown() float64 { return m.Slowdown(m.cfg.Members.Self().ID) }

// Measure starts a check, unless there is a recent one. It does not wait.
func (m *Monitor) Measure() { pause.Wake(m.wanted) }

// IsUncertain reports whether a storm should wait for Measure.
func (m *Monitor) IsUncertain() bool {
	last, _ := m.state()
	//mutate:replace TestStormWaitsOnlyOnceForFastLink last.rate < fastRate => last.rate >= 0
	return last.rate < fastRate && m.isDue()
}

func (m *Monitor) state() (last measurement, sinceCheck time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last, time.Since(m.checked)
}

// noteRate corrects a measurement that was too low.
func (m *Monitor) noteRate(delivered float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last.rate = max(m.last.rate, delivered)
}

// fillsLink reports whether a probe has shown that the link carries little more than this rate. Data also waits for
// a full load balancer, and for the links of clients. A slow node and a limit have their own remedies.
func (m *Monitor) fillsLink(seen float64) bool {
	if m.ownSlowdown() > 1 || m.reachesLimit(seen) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return seen >= fullShare*m.linkRate && seen < minSlowdown*m.linkRate
}

func (m *Monitor) isDue() bool {
	_, age := m.state()
	return age >= checkTime || age >= recoveryTime && m.ownSlowdown() > 1
}

// Run checks this node whenever there is a reason, until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var telling sync.WaitGroup
	defer telling.Wait()
	telling.Go(func() { m.tellOthers(ctx) })
	w := watcher{Monitor: m, before: m.sample(), checks: rate.NewLimiter(rate.Every(recoveryTime), maxBurst)}
	for tick := time.Tick(watchInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-m.wanted:
			if m.isDue() {
				w.check(ctx, 0)
			}
		case <-tick:
			m.forgetOldVerdicts()
			if seen, needed := w.look(); needed && w.checks.Allow() {
				w.check(ctx, seen)
			}
		}
	}
}

// watcher is the state of Run.
type watcher struct {
	*Monitor
	checks *rate.Limiter
	before sample
	peak   float64 // the highest rate since the last check
	limit  int64   // at the last check
}

// look reports whether a check is needed. seen is the current rate, or 0 if the check must begin with a probe.
func (w *watcher) look() (seen float64, needed bool) {
	if time.Since(w.before.at) < watchInterval/2 { // a check has just ended
		return 0, false
	}
	before, now := w.before, w.sample()
	seen = now.rateSince(before)
	w.before, w.peak = now, max(w.peak, seen)
	last, age := w.state()
	w.noteRate(seen)
	congested := before.isCongested() && now.isCongested() || w.reachesLimit(seen)
	if congested && now.ToClients > before.ToClients && w.fillsLink(seen) && w.cfg.OnFullLink != nil {
		w.cfg.OnFullLink(now.ToClients - before.ToClients)
	}
	//mutate:replace TestAllLearnOfSlowLinkDuringStorm seen*minSlowdown < w.peak => false
	dropped := congested && seen*minSlowdown < w.peak
	switch {
	case w.limit != w.cfg.Limit():
		return 0, len(w.comparableNodes()) > 0
	case w.ownSlowdown() > 1:
		return 0, dropped || seen > last.rate*minSlowdown || age >= checkTime || seen > idleRate && w.isDue()
	}
	return seen, dropped || congested && w.isDue()
}

func (w *watcher) check(ctx context.Context, seen float64) {
	w.limit = w.cfg.Limit()
	w.setOwnSlowdown(ctx, w.findSlowdown(ctx, seen))
	w.before, w.peak = w.sample(), seen
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checked = time.Now()
	if seen == 0 {
		w.peak = w.last.rate
	}
}
