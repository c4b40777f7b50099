package direct

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLostDataWithdrawsTargetUntilDataArrives(t *testing.T) {
	for _, f := range []fault{losesData, losesHandshake} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(1)
			c.warmUp(t)
			c.breakAll(f)
			if s := c.storm(t, 6, 7*time.Second, nova); s.from[viaBalancer] != 6 || s.repeated != maxMissers {
				t.Errorf("fault %d: %+v", f, s)
			}
			if p := c.problems(); len(p) != 1 || !strings.Contains(p[0], "MTU") || len(c.nodes[0].Withdrawals()) != 1 {
				t.Errorf("fault %d: %q", f, p)
			}
			time.Sleep(firstLossPause)
			if r := c.download(t, sdk()); r.from != viaBalancer {
				t.Errorf("fault %d, a client that does not repeat: %+v", f, r)
			}
			if s := c.storm(t, 20, 0, nova); s.from[viaBalancer] != 20 || s.repeated != 1 {
				t.Errorf("fault %d, after the pause: %+v", f, s)
			}
			if used := c.nodes[0].cfg.Tally.Counts().Used; used != 1 {
				t.Errorf("fault %d: %d downloads count as direct", f, used)
			}
			c.breakAll(none)
			time.Sleep(2 * firstLossPause)
			if s := c.storm(t, 5, time.Second, nova); s.from["n0"] != 5 || len(c.problems()) > 0 {
				t.Errorf("fault %d, after the repair: %+v, %q", f, s, c.problems())
			}
		})
	}
}

func TestOneClientThatLosesDataWithdrawsNoTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, broken := newNodes(3), nova()
		c.warmUp(t)
		c.faults[broken.Client.String()] = losesData
		if s := c.storm(t, 5, 7*time.Second, func() Download { return broken }); s.from[viaBalancer] != 5 || s.repeated != maxMissed {
			t.Errorf("the broken client: %+v", s)
		}
		if s := c.storm(t, 6, time.Second, sdk); s.from[viaBalancer] > 0 || !strings.Contains(fmt.Sprint(c.problems()), broken.Client.String()) {
			t.Errorf("the other clients: %+v, %q", s, c.problems())
		}
		time.Sleep(problemTime)
		if p := c.problems(); len(p) > 0 {
			t.Errorf("after the client has gone: %q", p)
		}
	})
}

func TestSmallResponseEndsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], sdk()
		arrive := func() Delivery {
			target, _ := n.Choose(t.Context(), d)
			return n.Arrive(target.Ticket)(true)
		}
		large, small := arrive(), arrive()
		large(400, true)
		small(500, false)
		if len(n.Problems()) != 1 {
			t.Error("the loss is forgotten")
		}
		large(1<<20, false)
		if p := n.Problems(); len(p) > 0 {
			t.Errorf("after TCP has recovered: %q", p)
		}
	})
}

func TestLostHandshakeResetsOnlyClientsThatRepeat(t *testing.T) {
	for want, d := range map[bool]Download{true: nova(), false: sdk()} {
		synctest.Test(t, func(t *testing.T) {
			n := newNodes(1).nodes[0]
			n.Choose(t.Context(), d)
			if got := n.HandshakeLost(d.Client, time.Now()); got != want || len(n.Problems()) != 1 {
				t.Errorf("%s: reset %t, problems %q", d.UserAgent, got, n.Problems())
			}
		})
	}
}
