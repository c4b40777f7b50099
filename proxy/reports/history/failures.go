package history

import (
	"slices"
	"time"

	"glimpse/registry/base/meter"
)

const (
	// Transfers keep failing after minFailures within failureTime. That ends earlier if the same transfers have succeeded, and
	// none has failed for calmTime.
	minFailures, failureTime, calmTime = 3, 10 * time.Minute, 30 * time.Second
	maxFailures                        = 32
)

// failures are the last failed transfers, the oldest first.
type failures []failure

type failure struct {
	Transfer
	isRepaired  bool // the same transfer has succeeded since
	isExplained bool // see Log.Explain
}

func (all *failures) add(t failure) {
	switch {
	case t.Kind == Record && t.Outcome == Failed: // only the last one stays, and only for LastFailures
		t.isExplained = true
		*all = append(slices.DeleteFunc(*all, func(f failure) bool { return f.Kind == Record }), t)
	case t.isStep():
	case t.Outcome == Failed:
		*all = append((*all)[max(0, len(*all)-maxFailures+1):], t)
	case t.Outcome == Complete:
		for i, f := range *all {
			// The repetition of an upload usually has another image.
			if f.Kind == t.Kind && f.Target == t.Target && (f.Image == t.Image || !t.isDownload()) {
				(*all)[i].isRepaired = true
			}
		}
	}
}

// Failing reports whether transfers keep failing by the fault of the service.
func (l *Log) Failing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	recent, open, isCalm := 0, 0, true
	for _, f := range l.failures {
		if age := time.Since(f.End()); age < failureTime && !f.isExplained {
			recent, isCalm = recent+1, isCalm && age >= calmTime
			if !f.isRepaired {
				open++
			}
		}
	}
	return open >= minFailures || recent >= minFailures && !isCalm
}

// recordTimeouts has the ends of the last reads of a record that have failed after a wait for the database, the oldest
// first. Lists don't count, because one user can make a list slow.
type recordTimeouts [minFailures]time.Time

func (all *recordTimeouts) add(t Transfer) {
	if t.Kind == Record && t.Outcome == Failed && t.Image != "" && t.Waited[meter.Database] >= slowStep {
		all[copy(all[:], all[1:])] = t.End()
	}
}

// RecordsTimeOut reports whether clients keep failing before their downloads, because the database sends no records.
// Probes of the database succeed while another program locks a table.
func (l *Log) RecordsTimeOut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.timeouts[0]) < failureTime && time.Since(l.timeouts[minFailures-1]) < time.Minute
}

// Explain says that a known fault has just ended. The failures until now no longer count.
func (l *Log) Explain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeouts = recordTimeouts{}
	for i := range l.failures {
		l.failures[i].isExplained = true
	}
}

// ExplainDeleted stops counting the failed downloads of deleted images, which no client can repeat.
// Failed uploads still count, because clients delete their images after any fault.
func (l *Log) ExplainDeleted(isDeleted func(image string) bool) {
	deleted := map[string]bool{}
	for _, t := range l.LastFailures(maxFailures) {
		if _, known := deleted[t.Image]; !known && t.isDownload() && time.Since(t.End()) < failureTime {
			deleted[t.Image] = isDeleted(t.Image)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, f := range l.failures {
		l.failures[i].isExplained = f.isExplained || f.Kind != Upload && deleted[f.Image]
	}
}

// LastFailures returns at most n failed transfers since the start of the node, the latest first.
func (l *Log) LastFailures(n int) (all []Transfer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range slices.Backward(l.failures[max(0, len(l.failures)-n):]) {
		all = append(all, f.withShortNames())
	}
	return all
}
