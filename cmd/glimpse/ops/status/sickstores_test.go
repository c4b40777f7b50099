package status

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
)

func TestStoreIsSickOnlyIfItWorksElsewhere(t *testing.T) {
	lacks := func(stores ...string) NodeReport {
		var h diagnosis.Health
		for _, id := range stores {
			h.Stores = append(h.Stores, origin.Verdict{Store: id, HasNoFolder: true})
		}
		return NodeReport{Ready: true, Problems: h.Problems()}
	}
	nodes := []Member{{ID: "self", Zone: "east"}, {ID: "other", Zone: "west"}, {ID: "hypervisor", Role: "client"}, {ID: "stopping"}}
	reports := map[string]NodeReport{"self": lacks("here", "everywhere", "east"), "other": lacks("everywhere"), "hypervisor": lacks()}
	synctest.Test(t, func(t *testing.T) {
		c := NewCollector(Config{
			Self: "self", Warnings: &Warnings{},
			Members: func() []Member { return nodes },
			Local:   func() NodeReport { return reports["self"] },
			Traffic: func() Traffic { return Traffic{} },
			Fetch:   func(_ context.Context, id string) (NodeReport, error) { return reports[id], nil },
		})
		defer c.Close()
		if got := c.SickStores(t.Context(), map[string]string{"east": "east"}); !slices.Equal(got, []string{"here"}) {
			t.Errorf("got %q", got)
		}
	})
}
