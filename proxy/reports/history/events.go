package history

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"glimpse/registry/base/secret"
)

// Kinds of events.
const (
	Started      = "start"
	Stopped      = "stop"
	Crashed      = "crash"
	ProblemBegan = "problem_begin"
	ProblemEnded = "problem_end"
)

const (
	// MaxEvents limits the events of a node. A small history keeps one event for each sizePerEvent, and at
	// least minEvents.
	MaxEvents               = 2000
	minEvents, sizePerEvent = 20, 8 << 10
)

// Event is a change in the condition of a node. Its JSON form is an interface for scripts.
type Event struct {
	Time time.Time `json:"time"`
	Node string    `json:"node,omitempty"` // only where the events of several nodes are joined
	Kind string    `json:"kind"`
	// The begin and the end of a problem have the same Problem and Subject.
	Problem string `json:"problem,omitempty"`
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text"`
}

// SortEvents puts the oldest event first.
func SortEvents(all []Event) {
	slices.SortStableFunc(all, func(a, b Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node))
	})
}

// AddEvent records an event without any I/O. A zero time means now.
func (l *Log) AddEvent(e Event) {
	e.Time = cmp.Or(e.Time, time.Now()).UTC().Truncate(time.Millisecond)
	//mutate:replace TestEventsHaveLimitsAndNoSecrets secret.Redact =>
	e.Subject, e.Text = clean(e.Subject, maxName), clean(secret.Redact(e.Text), maxError)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setEventsLocked(append(l.events, e))
}

func (l *Log) setEventsLocked(all []Event) {
	SortEvents(all)
	all = slices.DeleteFunc(all, func(e Event) bool { return time.Since(e.Time) > l.cfg.Age })
	limit := int(min(max(l.cfg.Size/sizePerEvent, minEvents), MaxEvents))
	l.events = all[max(0, len(all)-limit):]
	l.eventChanges++
}

// AddStart records that the node has started successfully. Run then records the stop.
func (l *Log) AddStart(ctx context.Context, version string, followsCrash bool) {
	if followsCrash {
		crash := Event{Time: l.created, Kind: Crashed, Text: "the node has crashed or was killed before this start"}
		if l.awaitFiles(ctx) == nil && !l.lastAlive.IsZero() && l.lastAlive.Before(l.created) {
			crash.Time, crash.Text = l.lastAlive, "the node has crashed or was killed; this is its last sign of life"
		}
		l.AddEvent(crash)
	}
	l.AddEvent(Event{Time: l.created, Kind: Started, Text: "the node starts with version " + version})
	l.hasStarted.Store(true)
}

// LastEvents returns at most n events, the latest first.
func (l *Log) LastEvents(n int) []Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := slices.Clone(l.events[max(0, len(l.events)-n):])
	slices.Reverse(last)
	return last
}

// Events returns the events of a time, the oldest first. It includes the earlier events that still applied then: a
// problem without its end, and a stop or a crash without the next start. A zero time is no limit.
func (l *Log) Events(since, until time.Time) (all []Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := map[[2]string]Event{}
	for _, e := range l.events {
		switch key := [2]string{e.Problem, e.Subject}; {
		case !until.IsZero() && e.Time.After(until):
		case !e.Time.Before(since):
			all = append(all, e)
		case e.Kind == ProblemBegan:
			open[key] = e
		case e.Kind == ProblemEnded:
			delete(open, key)
		case e.Kind == Started:
			clear(open)
		case e.Kind == Stopped, e.Kind == Crashed:
			open = map[[2]string]Event{key: e}
		}
	}
	all = slices.AppendSeq(all, maps.Values(open))
	SortEvents(all)
	return all
}

// readEvents returns nothing for a damaged file.
func (l *Log) readEvents(ctx context.Context) (all []Event, err error) {
	text, err := l.readWhole(ctx, eventsFile)
	if json.Unmarshal(text, &all) != nil {
		return nil, err
	}
	return all, nil
}

func (w *writer) saveEvents(ctx context.Context) error {
	w.mu.Lock()
	if len(w.events) > 0 && time.Since(w.events[0].Time) > w.cfg.Age {
		w.setEventsLocked(w.events)
	}
	changes := w.eventChanges
	if changes == w.savedChanges {
		w.mu.Unlock()
		return nil
	}
	all := slices.Clone(w.events)
	w.mu.Unlock()
	err := w.replaceWithJSON(ctx, eventsFile, all)
	if err == nil {
		w.savedChanges = changes
	}
	return err
}
