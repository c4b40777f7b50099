// Package tally counts the downloads that have used a feature, and the others by their reason. A feature that a mistake has turned
// off causes no error, so only these counts show it.
package tally

import (
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/advice"
)

// Reason says why a download has not used a feature.
type Reason struct {
	Name   string `json:"reason"` // a value of a label in metrics, so it never changes
	Remedy string `json:"remedy"` // the cause and what an operator can do, without a full stop
	// Expected is set if the feature is not meant for such downloads. They count in no share, and raise no alarm.
	Expected bool `json:"expected,omitempty"`
	// Advice has the two parts of Remedy if the status or the doctor shows them separately.
	Advice advice.Advice `json:"-"`
}

// Skipped counts the downloads with one reason.
type Skipped struct {
	Reason
	Count   int64  `json:"count"`
	Address string `json:"address,omitempty"` // of a client or a proxy, as the node has seen it in one of the last downloads
}

// Counts are the counts since the start. Skipped has all reasons of the feature, also those that have not occurred.
type Counts struct {
	Used    int64     `json:"used"`
	Skipped []Skipped `json:"skipped,omitempty"`
}

// addressTime is the time for which a reason keeps its address. Metrics have the address as a label, and each value costs a series.
const addressTime = 10 * time.Minute

// Tally counts for one feature. It is safe for concurrent use.
type Tally struct {
	mu        sync.Mutex
	counts    Counts
	addressAt map[string]time.Time // by the name of the reason
}

// New returns a tally that reports these reasons from the start. Prometheus would miss the first increase of a new series.
func New(reasons ...Reason) *Tally {
	t := &Tally{addressAt: map[string]time.Time{}}
	for _, r := range reasons {
		t.counts.Skipped = append(t.counts.Skipped, Skipped{Reason: r})
	}
	return t
}

// Use counts a download that uses the feature.
func (t *Tally) Use() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Used++
}

// Skip counts a download that does not use the feature.
func (t *Tally) Skip(r Reason, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.counts.Skipped, func(s Skipped) bool { return s.Name == r.Name })
	if i < 0 {
		i, t.counts.Skipped = len(t.counts.Skipped), append(t.counts.Skipped, Skipped{Reason: r})
	}
	s := &t.counts.Skipped[i]
	s.Count++
	if s.Count == 1 || time.Since(t.addressAt[r.Name]) >= addressTime {
		s.Address, t.addressAt[r.Name] = address, time.Now()
	}
}

// Counts returns a copy of the counts.
func (t *Tally) Counts() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Counts{t.counts.Used, slices.Clone(t.counts.Skipped)}
}
