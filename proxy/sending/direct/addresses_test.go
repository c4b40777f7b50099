package direct

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// lister returns a function that lists the TLS addresses through n0, for a caller in zone a.
func lister(t *testing.T, c *testCluster) func() (addresses string, took time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { c.nodes[0].LookUpAddresses(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	return func() (string, time.Duration) {
		begin := time.Now()
		found := c.nodes[0].TLSAddresses(ctx, c.members(), "a")
		return fmt.Sprint(found), time.Since(begin)
	}
}

func TestListGetsOnlyTLSAddressesOfPossibleTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(nil, "a", "a", "a", "b")
		c.nodes[1].offer.Auth, c.nodes[2].offer.HTTPS = "none", ""
		list := lister(t, c)
		var storm sync.WaitGroup
		for range 100 {
			storm.Go(func() {
				if got, _ := list(); got != "map[n0:n0:443 n3:n3:443]" {
					t.Error(got)
				}
			})
		}
		storm.Wait()
		if n := c.asked.Load(); n != 3 {
			t.Errorf("%d questions to three nodes", n)
		}
		c.nodes[2].offer.HTTPS, c.nodes[3].offer = "new:443", Offer{}
		time.Sleep(2 * addressAge)
		if got, _ := list(); got != "map[n0:n0:443 n2:new:443]" {
			t.Errorf("after changes: %s", got)
		}
	})
}

func TestSilentNodeHardlyDelaysList(t *testing.T) {
	for zone, first := range map[string]time.Duration{"a": firstAddressWait, "b": addressWait} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(nil, "a", "a", zone, zone)
			c.nodes[2].hangs, c.nodes[3].hangs = true, true
			list := lister(t, c)
			for _, want := range []time.Duration{first, addressWait, addressWait} {
				if got, took := list(); got != "map[n0:n0:443 n1:n1:443]" || took != want {
					t.Errorf("zone %s: %s after %v, want %v", zone, got, took, want)
				}
				time.Sleep(time.Minute)
			}
		})
	}
}

// The first list after a quiet time must not lead a client to a far node that has stepped aside meanwhile.
func TestListWaitsForNodeWithOldAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(nil, "a", "a")
		list := lister(t, c)
		list()
		time.Sleep(time.Minute)
		c.nodes[1].hangs = true
		if _, took := list(); took != firstAddressWait {
			t.Errorf("the list has waited for %v", took)
		}
	})
}
