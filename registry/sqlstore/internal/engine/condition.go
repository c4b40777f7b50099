package engine

import "time"

const (
	// A server is slow after slowProbes probes in a row that have each needed slowProbeTime. No distance explains that time.
	slowProbes, slowProbeTime = 3, time.Second
	// fullTime is the time for which a refused write shows a full disk. A successful write proves nothing, because a full
	// database can still change rows.
	fullTime = 45 * time.Second
)

// noteDuration takes the time of a probe that has not failed.
func (w *serverMonitor) noteDuration(took time.Duration) {
	if took < slowProbeTime {
		w.slow.Store(0)
	} else {
		w.slow.Add(1)
	}
}

// IsSlow reports whether the server answers, but needs a second or more for the simplest query.
func (p *Pool) IsSlow() bool {
	return p.monitor != nil && p.monitor.slow.Load() >= slowProbes && p.monitor.cause() == nil
}

// IsFull reports whether the database has recently refused a statement, because its disk is full.
func (p *Pool) IsFull() bool {
	at := p.foundFull.Load()
	return at != nil && time.Since(*at) < fullTime
}
