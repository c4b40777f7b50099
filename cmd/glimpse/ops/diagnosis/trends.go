package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Trend is the condition of an alert that judges counters. The status applies it to the counters of each node.
// A test in cmd/packages/monitoring compares the times with those of the alert.
type Trend struct {
	Window, Wait  time.Duration
	most, share   float64 // the bad events in the window must exceed both
	cause, remedy string  // %s is the subject
}

// Trends has the conditions by the kind of their problem.
var Trends = map[Kind]Trend{
	RequestsFail: {
		5 * time.Minute, 5 * time.Minute, 6, 0.05,
		"more than 5 %% of the requests %s have failed in the last 5 minutes", "the access log has the reasons",
	},
	SlowDownloads: {
		10 * time.Minute, 15 * time.Minute, 0, 0.1,
		"one download in ten waits more than %s for its first byte", "glimpse transfers --slower 2s shows the causes",
	},
	CorruptData: {
		time.Hour, 0, 5, 0,
		"the node has read corrupt data from the source %s in the last hour", "test that source; the log has details",
	},
	EventsDropped: {
		15 * time.Minute, 0, 0, 0,
		"events for %s were dropped in the last 15 minutes", "repair the receiver; the log has the reason",
	},
	PeersFail:    {5 * time.Minute, 15 * time.Minute, 30, 0, FailingPeers.Cause + "%s", FailingPeers.Remedy},
	ServiceFails: {15 * time.Minute, time.Hour, 0, 0, "the service %s fails again and again", "the log has the errors"},
}

// Counter identifies a Count.
type Counter struct {
	Kind    Kind
	Subject string
}

// Count has the events since the start of the node.
type Count struct{ Bad, All float64 }

type countAt struct {
	Count
	at time.Time
}

type trendState struct {
	earlier  []countAt // the oldest first
	lastGood time.Time
}

// TrendWatch applies Trends. Only one goroutine may use it.
type TrendWatch map[Counter]*trendState

// Add takes the present counts, and returns the problems. A counter that is missing begins anew.
func (w TrendWatch) Add(counts map[Counter]Count, nodes int) (all []Problem) {
	now := time.Now()
	maps.DeleteFunc(w, func(c Counter, _ *trendState) bool { _, ok := counts[c]; return !ok })
	for c, count := range counts {
		if w[c] == nil {
			w[c] = &trendState{earlier: []countAt{{at: now}}, lastGood: now}
		}
		s, t := w[c], Trends[c.Kind]
		if now.Sub(s.earlier[len(s.earlier)-1].at) >= t.Window/100 {
			s.earlier = append(s.earlier, countAt{count, now})
		}
		s.earlier = slices.DeleteFunc(s.earlier, func(e countAt) bool { return now.Sub(e.at) >= t.Window })
		if c.Kind == RequestsFail { // this alert adds the failures of all nodes
			t.most /= float64(nodes)
		}
		if first := s.earlier[0]; count.Bad-first.Bad <= max(t.most, t.share*(count.All-first.All)) {
			s.lastGood = now
		} else if now.Sub(s.lastGood) >= t.Wait {
			cause := fmt.Sprintf(t.cause, c.Subject)
			all = append(all, Problem{Kind: c.Kind, Subject: c.Subject, Cause: cause, Remedy: t.remedy})
		}
	}
	slices.SortFunc(all, func(a, b Problem) int { return strings.Compare(a.Cause, b.Cause) })
	return all
}
