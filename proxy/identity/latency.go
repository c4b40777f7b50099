package identity

import (
	"errors"
	"time"
)

const (
	// overdueTime without any answer makes Keystone count as silent, long before a request fails.
	overdueTime = 3 * time.Second
	// slowAnswers in a row make Keystone count as slow, if each one has needed cachedTokenTimeout.
	slowAnswers = 3
)

// latencyTracker knows how fast Keystone answers this node. validator.mu guards it.
type latencyTracker struct {
	running   int       // requests
	lastEvent time.Time // the last end of a request, or the start of the only one
	slow      int       // answers in a row
}

func (l *latencyTracker) begin() {
	if l.running++; l.running == 1 {
		l.lastEvent = time.Now()
	}
}

// leave ends a request whose duration says nothing.
func (l *latencyTracker) leave() {
	l.running--
	l.lastEvent = time.Now()
}

func (l *latencyTracker) end(start time.Time) {
	l.leave()
	if l.slow++; time.Since(start) < cachedTokenTimeout {
		l.slow = 0
	}
}

// isTrouble reports whether a request has failed or was slow.
func isTrouble(start time.Time, err error) bool {
	return err != nil && !errors.Is(err, errUnknownToken) || time.Since(start) >= cachedTokenTimeout
}

// Condition says how well Keystone works for this node.
type Condition struct {
	Failure   string // the reason of Ready, if the last request has failed
	IsOverdue bool   // requests wait, and no answer comes
	IsSlow    bool
}

// Condition sends no request.
func (k *KeystoneAuth) Condition() (c Condition) {
	v := k.validator
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.outageErr != nil {
		_, c.Failure = v.readyLocked(time.Now())
	}
	c.IsOverdue = v.latency.running > 0 && time.Since(v.latency.lastEvent) >= overdueTime
	c.IsSlow = v.outageErr == nil && v.latency.slow >= slowAnswers
	return c
}

// isCheckDue reports whether the last answer was slow, or whether no request has shown the state of Keystone for this time.
func (v *validator) isCheckDue(idle time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.latency.running == 0 && (time.Since(v.latency.lastEvent) >= idle || v.latency.slow > 0 && v.latency.slow < slowAnswers)
}
