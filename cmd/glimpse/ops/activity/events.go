package activity

import (
	"context"
	"slices"
	"time"

	"glimpse/proxy/reports/history"
)

// A node notices a problem within eventMargin of the transfers that the problem has hit.
const eventMargin = time.Minute

// span is the time of a question about events. A zero time is no limit.
type span struct{ Since, Until time.Time }

// timeInQuestion returns the time of the query. A query without a time asks about the transfers that it has found.
func timeInQuestion(q history.Query, found []transferOf) span {
	s := span{q.Since, q.Until}
	if len(found) == 0 {
		return s
	}
	if s.Since.IsZero() {
		s.Since = found[len(found)-1].Start.Add(-eventMargin)
	}
	if s.Until.IsZero() && q.RequestID != "" {
		last := slices.MaxFunc(found, func(a, b transferOf) int { return a.End().Compare(b.End()) })
		s.Until = last.End().Add(eventMargin)
	}
	return s
}

// findEvents returns the latest events of all nodes, the oldest first.
func (c *Cluster) findEvents(ctx context.Context, s span) (all []history.Event, missing []MissingNode) {
	answers, _ := c.askAll(ctx, question{Events: &s})
	all = []history.Event{}
	for _, a := range answers {
		if a.Refusal != "" && a.Refusal != otherVersion {
			missing = append(missing, MissingNode{a.node, "it has not sent its events"})
		}
		for _, e := range a.Events {
			e.Node = a.node
			all = append(all, e)
		}
	}
	history.SortEvents(all)
	return all[max(0, len(all)-history.MaxEvents):], missing
}
