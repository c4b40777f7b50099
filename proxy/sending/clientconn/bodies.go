package clientconn

import (
	"sync"
	"sync/atomic"
	"time"
)

// PauseLimits limit the pauses of uploads and downloads. One pause may be long, but many would use up memory and
// connections.
type PauseLimits struct {
	PauseAfter time.Duration // a transfer without progress for this time counts as paused
	MinRate    int64         // bytes per second; a slower transfer counts as paused
	MaxPause   time.Duration // a transfer that pauses for longer is cut
	MaxPaused  int           // transfers that may pause at the same time
}

// Bodies makes the readers and writers of a server, which share the limits for pauses and the pipes.
type Bodies struct {
	limits   PauseLimits
	pipes    pipePool
	received atomic.Int64
	writers  atomic.Int64 // before their Stop

	mu struct {
		sync.Mutex
		since map[*Progress]time.Time // start of each pause
	}
}

// NewBodies returns the Bodies of a server. The owner calls Close after the last response.
func NewBodies(limits PauseLimits) *Bodies { return &Bodies{limits: limits} }

// Close closes the pipes. No Writer may be in use.
func (t *Bodies) Close() { t.pipes.close() }

// Received returns the bytes that all readers have read.
func (t *Bodies) Received() int64 { return t.received.Load() }

// Paused returns the number of transfers that pause.
func (t *Bodies) Paused() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.since)
}

// minBytes returns the number of bytes that the minimum rate gives in a time.
func (t *Bodies) minBytes(d time.Duration) int64 {
	return int64(d.Seconds() * float64(t.limits.MinRate))
}

// add counts a transfer as paused. If too many transfers pause, it interrupts one of them.
func (t *Bodies) add(p *Progress) {
	t.mu.Lock()
	if _, listed := t.mu.since[p]; listed || p.ended {
		t.mu.Unlock()
		return
	}
	if t.mu.since == nil {
		t.mu.since = map[*Progress]time.Time{}
	}
	t.mu.since[p] = time.Now()
	p.paused.Store(true)
	var victim *Progress
	if len(t.mu.since) > t.limits.MaxPaused {
		victim = t.selectVictimLocked()
		delete(t.mu.since, victim)
	}
	t.mu.Unlock()
	if victim != nil {
		victim.interrupt()
	}
}

// selectVictimLocked returns the longest pause of the project with the most, so that it displaces no others.
func (t *Bodies) selectVictimLocked() (victim *Progress) {
	count := map[string]int{}
	for p := range t.mu.since {
		count[p.project]++
	}
	for p, since := range t.mu.since {
		if victim == nil || count[p.project] > count[victim.project] ||
			count[p.project] == count[victim.project] && since.Before(t.mu.since[victim]) {
			victim = p
		}
	}
	return victim
}

func (t *Bodies) remove(p *Progress, ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.since, p)
	p.paused.Store(false)
	p.ended = p.ended || ended
}
