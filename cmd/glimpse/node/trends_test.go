package node

import (
	"testing"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

func TestStatusJudgesTheCountersOfAlerts(t *testing.T) {
	t.Parallel()
	n := startNode(t, discardLog())
	for _, seconds := range []time.Duration{1, 2, 3} {
		observer := apiObserver{metrics: n.metrics}
		observer.FirstByte(seconds * time.Second)
		observer.Answered("GET /v2/tasks", seconds == 3)
		observer.Answered("/healthcheck", true)
	}
	for c, want := range map[diagnosis.Counter]diagnosis.Count{
		{Kind: diagnosis.SlowDownloads, Subject: "2s"}:           {Bad: 1, All: 3},
		{Kind: diagnosis.RequestsFail, Subject: "GET /v2/tasks"}: {Bad: 1, All: 3},
		{Kind: diagnosis.RequestsFail, Subject: "/healthcheck"}:  {},
	} {
		if got := n.trendCounts()[c]; got != want {
			t.Errorf("%v: %v", c, got)
		}
	}
	n.metrics.observeEvents("webhook", 0, 0, 1)
	n.waitFor("ops/status.json", 200, `"alert":"GlimpseEventsDropped"`)
}
