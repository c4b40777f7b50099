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

// pace knows how fast Keystone answers this node. validator.mu guards it.
type pace struct {
	running   int       // requests
	lastEvent time.Time // the last end of a request, or the start of the only one
	slow      int       // answers in a row
}

func (p *pace) begin() {
	if p.running++; p.running == 1 {
		p.lastEvent = time.Now()
	}
}

// leave ends a request whose duration says nothing.
func (p *pace) leave() {
	p.running--
	p.lastEvent = time.Now()
}

func (p *pace) end(start time.Time) {
	p.leave()
	if p.slow++; time.Since(start) < cachedTokenTimeout {
		p.slow = 0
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
	c.IsOverdue = v.pace.running > 0 && time.Since(v.pace.lastEvent) >= overdueTime
	c.IsSlow = v.outageErr == nil && v.pace.slow >= slowAnswers
	return c
}

// isCheckDue reports whether the last answer was slow, or whether no request has shown the state of Keystone for this time.
func (v *validator) isCheckDue(idle time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.pace.running == 0 && (time.Since(v.pace.lastEvent) >= idle || v.pace.slow > 0 && v.pace.slow < slowAnswers)
}
