package activity

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
)

func TestAdviceNeedsMeasurement(t *testing.T) {
	network, store := history.Waits{meter.Network: time.Hour}, history.Waits{meter.Store: time.Hour}
	for name, c := range map[string]struct {
		period history.Period
		want   string
	}{
		"slow store":      {history.Period{Fetched: 100, Waited: store}, ""},
		"small cache":     {history.Period{Fetched: 100, SmallCache: 90, Waited: store}, "cache"},
		"slow network":    {history.Period{Waited: network}, ""},
		"one full link":   {history.Period{FullLink: 33, Waited: network}, ""},
		"a short storm":   {history.Period{FullLink: 90, Waited: history.Waits{meter.Network: time.Second}}, ""},
		"most links full": {history.Period{FullLink: 90, Waited: network}, "links"},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes, got := newCluster(t), ""
			nodes["a"].History.AddToPeriod(history.Period{Sent: 100})
			nodes["b"].History.AddToPeriod(c.period)
			for _, a := range nodes["a"].Week(t.Context()).Advice {
				got += a.Cause
			}
			if got != c.want {
				t.Errorf("%s: the advice is %q", name, got)
			}
		})
	}
}

func TestLimitTellsWritesOfStoresFromReads(t *testing.T) {
	for want, fetchWait := range map[string]time.Duration{"store": 50 * time.Second, "store_writes": time.Second} {
		p := history.Period{Sent: 1, Fetched: 1, Received: 2, FetchWait: fetchWait}
		p.Waited[meter.Store] = time.Minute
		if got := describePeriod(0, p).Limit; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
