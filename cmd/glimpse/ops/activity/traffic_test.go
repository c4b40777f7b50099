package activity

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
)

// A node of 0.9.0 records a fetch for data that it gets from another node, which has recorded the same data.
func TestTrafficLeavesOutNodesOfEarlierVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, id := range []string{"a", "b"} {
			begin(nodes[id], history.Fetch, "x", meter.Store)()
		}
		ask := nodes["a"].Ask
		nodes["a"].Ask = func(ctx context.Context, id string, text []byte) ([]byte, error) {
			if id == "b" {
				var known struct{ Transfers *history.Query }
				_ = json.Unmarshal(text, &known)
				text, _ = json.Marshal(known)
			}
			return ask(ctx, id, text)
		}
		u, err := nodes["a"].Usage(t.Context(), UsageQuery{Since: time.Hour})
		testkit.Must(t, err)
		const want = "[{b " + otherVersion + "} {dead it does not run} {old " + otherVersion +
			"} {off its history is turned off}]"
		if u.Traffic.Upstream != 1000 || fmt.Sprint(u.Missing) != want {
			t.Errorf("%d bytes, and the coverage is %+v", u.Traffic.Upstream, u.Coverage)
		}
	})
}
