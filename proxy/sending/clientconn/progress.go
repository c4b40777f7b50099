package clientconn

import (
	"errors"
	"sync/atomic"
	"time"

	"glimpse/registry/base/meter"
)

// Progress measures the rate of one transfer, in the time in which the server waits for the client.
type Progress struct {
	bodies    *Bodies
	project   string      // project of the client
	interrupt func()      // ends the current wait for the client and all later ones
	timer     *time.Timer // runs while the server waits, and reports a pause
	paused    atomic.Bool // true while the transfer is in bodies.mu.since

	meter       *meter.Meter // may be nil
	wait        meter.Wait
	waitStart   time.Time
	slowTime    time.Duration // waiting time since the client last reached the minimum rate
	windowTime  time.Duration // waiting time since the last check of the rate
	windowBytes int64         // bytes since the last check of the rate
	ended       bool          // guarded by bodies.mu
}

var errClientTooSlow = errors.New("the client paused for too long, or was too slow")

// NewProgress is for a transfer that waits for its client outside a Reader or Writer. If too many transfers pause,
// another goroutine may call interrupt. m gets the waiting times, and may be nil.
func (t *Bodies) NewProgress(project string, m *meter.Meter, interrupt func()) *Progress {
	p := &Progress{bodies: t, project: project, meter: m, interrupt: interrupt}
	p.timer = time.AfterFunc(time.Hour, func() { t.add(p) })
	p.timer.Stop()
	return p
}

// StartWait notes that the server begins to wait for the client. It returns the end of the wait.
func (p *Progress) StartWait() time.Time {
	p.wait.End() // after a failed deadline
	p.waitStart, p.wait = time.Now(), p.meter.Begin(meter.Client)
	p.timer.Reset(p.bodies.limits.PauseAfter)
	return p.waitStart.Add(p.bodies.limits.MaxPause - p.slowTime)
}

// EndWait ends a wait for n bytes. It returns errClientTooSlow if the client has paused for too long.
func (p *Progress) EndWait(n int64) error {
	p.timer.Stop()
	p.wait.End()
	p.wait = meter.Wait{}
	waited := time.Since(p.waitStart)
	p.slowTime += waited
	p.windowTime += waited
	p.windowBytes += n
	t, limits := p.bodies, &p.bodies.limits
	if p.slowTime < limits.MaxPause && p.windowTime < limits.PauseAfter && p.windowBytes < t.minBytes(limits.PauseAfter) {
		return nil // the window is still too short to calculate a rate
	}
	reachesMinRate := p.windowBytes > 0 && p.windowBytes >= t.minBytes(p.windowTime)
	p.windowTime, p.windowBytes = 0, 0
	switch {
	case reachesMinRate:
		p.slowTime = 0
		if p.paused.Load() {
			t.remove(p, false)
		}
	case p.slowTime >= limits.MaxPause:
		return errClientTooSlow
	case !p.paused.Load():
		t.add(p)
	}
	return nil
}

// MaxPause returns the longest pause that a client may make.
func (p *Progress) MaxPause() time.Duration { return p.bodies.limits.MaxPause }

// Stop releases the resources. The owner of the transfer calls it after the last wait.
func (p *Progress) Stop() {
	p.timer.Stop()
	p.bodies.remove(p, true)
}
