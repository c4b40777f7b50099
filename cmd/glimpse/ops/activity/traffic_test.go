package activity

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
)

func TestTrafficNamesEachMissingNodeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, id := range []string{"a", "b"} {
			begin(nodes[id], history.Fetch, "x", meter.Store)()
		}
		u, err := nodes["a"].Usage(t.Context(), UsageQuery{Since: time.Hour})
		testkit.Must(t, err)
		const want = "[{dead it does not run} {off its history is turned off} {old " + otherVersion + "}]"
		if u.Traffic.Upstream != 2000 || fmt.Sprint(u.Missing) != want {
			t.Errorf("%d bytes, and the coverage is %+v", u.Traffic.Upstream, u.Coverage)
		}
	})
}
