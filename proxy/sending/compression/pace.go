package compression

import (
	"time"

	"glimpse/registry/base/pause"
)

const (
	// firstGain is the part of a chunk that its form saves, until the node has measured it.
	firstGain = 2.0 / 3
	// minGain keeps chunks that don't shrink from ending the compression of others. Jobs run ahead of a client, so a connection
	// with half the speed of the compressor loses at most the time of one job.
	minGain = 0.5
	// costLife ends a measurement from a busy time. Otherwise it could prevent the jobs that would correct it.
	costLife = time.Minute
)

// Delivery contains the kernel's counters of a connection, since its start.
type Delivery struct {
	Bytes int64 // that the client has acknowledged
	// Busy is the time in which the connection had unacknowledged bytes. The kernel counts it in ticks of up to 10 ms.
	Busy    time.Duration
	Sending bool // the connection has unacknowledged bytes now
}

// Meter reads the counters of a connection. A connection without counters counts as fast.
type Meter func() Delivery

// link measures the speed of a connection over its last one or two windows of bytes.
type link struct {
	meter                Meter
	window               int64
	older, newer, latest Delivery // at the start of the two windows, and at the last update
}

func newLink(m Meter, window int64) link {
	now := m()
	return link{meter: m, window: window, older: now, newer: now, latest: now}
}

func (l *link) update() {
	if l.latest = l.meter(); l.latest.Bytes-l.newer.Bytes >= l.window {
		l.older, l.newer = l.newer, l.latest
	}
}

func (l *link) measured() Delivery {
	return Delivery{l.latest.Bytes - l.older.Bytes, l.latest.Busy - l.older.Busy, l.latest.Sending}
}

// cost describes the recent jobs of a codec.
type cost struct {
	perChunk time.Duration // by the clock, so that busy processors count
	gain     float64
	expires  time.Time
}

func (s *Service) costLocked(c *codec) cost {
	if known := s.costs[c]; time.Now().Before(known.expires) {
		return known
	}
	return cost{perChunk: time.Duration(float64(c.firstGuess) * float64(s.geometry.ChunkSize) / (1 << 30)), gain: firstGain}
}

// recordCost adds a job that has turned n bytes into formBytes. The weight of a whole chunk is a quarter.
func (s *Service) recordCost(c *codec, took time.Duration, n, formBytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, weight := s.costLocked(c), float64(n)/float64(s.geometry.ChunkSize)/4
	s.costs[c] = cost{
		perChunk: time.Duration(float64(old.perChunk)*(1-weight)) + took/4,
		gain:     old.gain*(1-weight) + weight*(1-float64(formBytes)/float64(n)),
		expires:  time.Now().Add(costLife),
	}
}

// breakEven returns the time for a chunk on a connection above which waiting for a job delivers sooner. The job is number
// ordinal of those that the download needs next, and the download has chunksLeft chunks with which it can occupy workers.
func (s *Service) breakEven(id jobID, ordinal, chunksLeft int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, queue := s.costLocked(id.codec), 1.0
	if s.jobs[id] == nil { // the jobs of other downloads come first
		queue = max(1, float64(s.queued.Load()+1)/float64(ordinal))
	}
	return time.Duration(float64(c.perChunk) * queue / float64(min(cap(s.workers), chunksLeft)) / max(c.gain, minGain))
}

// isMeasured reports whether the download has written enough for a measurement. Less would pass in the bursts that networks allow.
func (f *filter) isMeasured() bool {
	probe := f.service.probeBytes()
	return f.out.sent >= probe || f.client.ReadsInTurn && f.link.measured().Bytes >= probe
}

// waitingPays reports whether the connection is so slow that the job for a chunk takes less time than its form saves.
func (f *filter) waitingPays(index int) bool {
	if !f.isMeasured() {
		return false
	}
	s := f.service
	current := s.geometry.ChunkIndex(f.pos)
	limit := s.breakEven(jobID{f.object.Key, index, f.codec}, index-current+1, f.endIndex()-current)
	// A shorter measurement could show only a pause of the client's process.
	minBusy := limit / 2
	d := f.awaitProbe(minBusy)
	return d.Busy >= minBusy && float64(d.Busy)*float64(s.geometry.ChunkSize) > float64(limit)*float64(d.Bytes)
}

// awaitProbe returns the measurement when most of the probe has left the send buffer, or when the connection has been busy for
// minBusy. This wait costs nothing, because the connection has data to send.
func (f *filter) awaitProbe(minBusy time.Duration) Delivery {
	d, began := f.link.measured(), time.Now()
	for d.Sending && d.Busy < minBusy && d.Bytes < f.service.probeBytes()*7/8 {
		if pause.For(f.ctx, time.Millisecond) != nil {
			return Delivery{}
		}
		f.link.update()
		if d = f.link.measured(); d.Sending { // the counter stops after a reset of the connection, and old kernels lack it
			d.Busy = max(d.Busy, time.Since(began))
		}
	}
	return d
}
