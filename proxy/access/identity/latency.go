package identity

import (
	"errors"
	"time"

	"glimpse/registry/base/advice"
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
	return isFailure(err) || time.Since(start) >= cachedTokenTimeout
}

// Condition says how well Keystone works for this node.
type Condition struct {
	Failure   advice.Advice // the reason of Ready, if the last request has failed
	IsOverdue bool          // requests wait, and no answer comes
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

// isCheckDue reports whether an answer is late or was slow, or whether no request has shown the state of Keystone for
// this time. So Keystone counts as silent or slow only if the node's own request has the same trouble.
func (v *validator) isCheckDue(idle time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.latency.running > 0 {
		idle = loginCheckInterval
	}
	return time.Since(v.latency.lastEvent) >= idle || v.latency.slow > 0 && v.latency.slow < slowAnswers
}

// judgeLocked records what an ended validation says about Keystone. Trouble with one token says nothing.
func (v *validator) judgeLocked(key tokenKey, start time.Time, err error) {
	isRepeated := v.troubled != tokenKey{} && v.troubled.hash != key.hash
	v.troubled = key
	switch {
	case !isTrouble(start, err):
		v.troubled = tokenKey{}
	// Without a service user, no probe reaches the database of Keystone. A second token replaces the probe.
	case v.ownTokens && isRepeated, isFailure(err) && !errors.Is(err, errOneToken):
		v.lastTrouble = time.Now()
	default:
		v.latency.leave()
		if isFailure(err) {
			v.tokenWarnings.Do(func() { v.log.Warn("the validation of a token has failed", "error", err) })
			return
		}
		v.latency.slow = max(v.latency.slow, 1) // makes a check due
		v.recordResultLocked(err)
		return
	}
	v.latency.end(start)
	v.recordResultLocked(err)
}
