package keeping

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func TestNodesAndStoresOfSiteShareItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		rules := map[string]StoreRules{"site": {Rate: 1 << 20, Zone: "west"}, "ssd": {Rate: 8 << 20, Zone: "west"}, "far": {Zone: "north"}}
		a, b := f.node("a", "west", rules), f.node("b", "west", nil)
		data := bytes.Repeat([]byte{1}, 100<<10)
		began := time.Now()
		testkit.Must(t, a.Wait(t.Context(), "site", make([]byte, 16<<20)))
		testkit.Must(t, a.Wait(t.Context(), "far", bytes.Repeat(data, 100)))
		if took := time.Since(began); took > 0 {
			t.Errorf("zeros, and data for a site without a rate, have waited for %v", took)
		}
		var copies sync.WaitGroup
		for store, s := range map[string]*Service{"site": a, "ssd": b} {
			copies.Go(func() {
				for range 102 { // 10 MiB
					if err := s.Wait(t.Context(), store, data); err != nil {
						t.Error(err)
					}
				}
			})
		}
		copies.Wait()
		if took := time.Since(began); took < 18*time.Second || took > 20*time.Second {
			t.Errorf("20 MiB at 1 MiB/s took %v", took)
		}
	})
}
