package delivery

import (
	"maps"
	"slices"
	"testing"

	"glimpse/bench/testkit"
)

func TestTrafficCountsKeptSocketsAndIgnoresPausedClient(t *testing.T) {
	tracker := newTracker()
	server, client := connect(t, tracker, false, response)
	testkit.WaitUntil(t, "only the client delays the rest", func() bool {
		delivered, waiting := tracker.Traffic()
		return delivered > 0 && delivered < int64(len(response)) && waiting == 0
	})
	testkit.Must(t, server.Close())
	expectResponse(t, client, response)
	aborted, _ := connect(t, tracker, false, nil)
	Abort(aborted)
	tracker.Wait(t.Context())
	if got, _ := tracker.Traffic(); int(got) < len(response) || int(got) > len(response)+finLength || len(tracker.flows) > 0 {
		t.Errorf("%d of %d bytes, and %d flows are left", got, len(response), len(tracker.flows))
	}
}

func TestCountOfSocketLeavesNoGarbage(t *testing.T) {
	tracker := newTracker()
	connect(t, tracker, false, nil)
	flows := slices.Collect(maps.Keys(tracker.flows))
	if n := testing.AllocsPerRun(10_000, func() { flows[0].count() }); n > 0 {
		t.Errorf("%.0f allocations for each count", n)
	}
}
