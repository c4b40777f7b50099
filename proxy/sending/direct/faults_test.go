package direct

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

// eachStorm runs fn for clients that come at once or one by one, with their own addresses or with one.
func eachStorm(t *testing.T, fn func(t *testing.T, pause time.Duration, next func() Download)) {
	for name, next := range map[string]func() Download{"hypervisors": nova, "one address": behindNAT} {
		for _, pause := range []time.Duration{0, 30 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " ", pause), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { fn(t, pause, next) }) })
		}
	}
}

func TestRepetitionIsServed(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Second, 130 * time.Second, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c, d := newNodes(4), nova()
			c.storm(t, 4, 0, nova) // the targets take any number of announcements now
			if c.nodes[0].choose(t, d) == "" {
				t.Fatal("the first attempt is not redirected")
			}
			time.Sleep(wait)
			if got := c.nodes[1].choose(t, d); got != "" || c.skipped()["not_arrived"] != 1 {
				t.Errorf("after %s, the repetition gets %q, reasons %v", wait, got, c.skipped())
			}
		})
	}
}

func TestRepetitionIsServedInLargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(2 * maxAsked)
		c.breakAll(closedPort)
		for range 12 {
			if r := c.download(t, nova()); r.from != viaBalancer || r.attempts != 2 {
				t.Fatalf("%+v", r)
			}
		}
	})
}

func TestClosedPortsOfAllNodesFailNoBoot(t *testing.T) {
	for _, reachedBefore := range []bool{false, true} {
		eachStorm(t, func(t *testing.T, pause time.Duration, next func() Download) {
			c := newNodes(8)
			if reachedBefore {
				c.warmUp(t)
			}
			c.breakAll(closedPort)
			if s := c.storm(t, 48, pause, next); s.from[viaBalancer] != 48 || len(c.problems()) == 0 && !reachedBefore {
				t.Errorf("reached before: %v: %+v, problems %q", reachedBefore, s, c.problems())
			}
		})
	}
}

// Each second, another client with the same address takes the turn of the repetition.
func TestFourthAttemptIsServedBehindSharedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(8)
		for attempt := 1; attempt <= 4; attempt++ {
			if got := c.nodes[0].choose(t, behindNAT()); (got == "") != (attempt == 4) {
				t.Fatalf("attempt %d gets %q", attempt, got)
			}
			time.Sleep(time.Second)
			c.nodes[1].choose(t, behindNAT())
		}
	})
}

func TestClientsWithOneAddressSpreadBesideClosedPort(t *testing.T) {
	eachStorm(t, func(t *testing.T, pause time.Duration, next func() Download) {
		c := newNodes(4)
		c.nodes[1].fault = closedPort
		s := c.storm(t, 19, pause, next)
		if s.from[failed] > 0 || s.from[viaBalancer] != 1 || s.repeated != 1 || s.slowest > 3*time.Second {
			t.Errorf("%+v", s)
		}
		if max(s.from["n0"], s.from["n2"], s.from["n3"]) > 7 {
			t.Errorf("the other nodes get %v", s.from)
		}
	})
}

func TestFirewallThatDropsPacketsDelaysOneClientForEachNode(t *testing.T) {
	for _, broken := range []int{1, 4} {
		eachStorm(t, func(t *testing.T, pause time.Duration, next func() Download) {
			c := newNodes(4)
			for _, n := range c.nodes[:broken] {
				n.fault = dropsPackets
			}
			if s := c.storm(t, 48, pause, next); s.from[failed] > 0 || s.repeated > broken {
				t.Errorf("%d nodes: %+v", broken, s)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(1)
		c.breakAll(dropsPackets)
		if s := c.storm(t, 20, time.Minute, nova); s.repeated != 1 {
			t.Errorf("within 20 minutes: %+v", s)
		}
	})
}

func TestUnreachableTargetIsTriedAtGrowingIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(2)
		n := c.nodes[1]
		n.fault = closedPort
		if s := c.storm(t, 360, 10*time.Second, nova); s.from[failed] > 0 || s.repeated < 8 || s.repeated > 13 {
			t.Errorf("within an hour: %+v", s)
		}
		want := []Withdrawal{{everybody[0].Prefix, "unreachable"}}
		if got := n.Withdrawals(); !slices.Equal(got, want) || len(c.problems()) != 1 || !strings.Contains(n.Problems()[0].Remedy, "port 443") {
			t.Errorf("%v, %q", got, c.problems())
		}
		n.fault = none
		if s := c.storm(t, 60, 10*time.Second, nova); s.from["n1"] == 0 || len(c.problems())+len(n.Withdrawals()) > 0 {
			t.Errorf("ten minutes after the repair: %+v, %q", s, c.problems())
		}
	})
}

// The address of the node leads to another server, whose answer ends the download.
func TestMissWithoutRepetitionIsRarelyTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, tries := newNodes(1).nodes[0], 0
		for range 2 * 24 * 60 {
			if n.choose(t, nova()) != "" {
				tries++
			}
			time.Sleep(time.Minute)
		}
		if tries != 5 {
			t.Errorf("%d tries in two days", tries)
		}
	})
}

func TestTargetWithdrawsOnlyForTheNetworkThatMissesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster([]Network{network("10.1.0.0/16", ""), network("10.2.0.0/16", "")}, "")
		c.faults["10.2.0.1"] = closedPort
		c.download(t, from("10.2.0.1"))
		if same, other := c.download(t, from("10.2.0.2")), c.download(t, nova()); same.from != viaBalancer || other.from != "n0" {
			t.Errorf("the same network gets %+v, another one %+v", same, other)
		}
	})
}

func TestLateArrivalTakesTheMissBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(1)
		c.travel = 3 * travelTime
		if s := c.storm(t, 5, 10*time.Second, behindNAT); s.from["n0"] != 5 || len(c.problems()) > 0 {
			t.Errorf("%+v, %q", s, c.problems())
		}
	})
}

func TestReachedTargetWithdrawsAfterMissesOfSeveralClients(t *testing.T) {
	for f, cause := range map[fault]string{closedPort: "unreachable", dropsPackets: "unreachable", untrusted: "certificate"} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(4)
			c.warmUp(t)
			c.nodes[1].fault = f
			s := c.storm(t, 48, 0, nova)
			if hit := s.repeated + s.from[failed]; hit > maxMissers || s.from[viaBalancer] != s.repeated {
				t.Errorf("fault %d: %+v", f, s)
			}
			c.storm(t, 3, 2*time.Second, nova)
			if got := c.nodes[1].Withdrawals(); len(got) != 1 || got[0].Cause != cause {
				t.Errorf("fault %d: %v", f, got)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) { // other clients don't wait for all tries
		c := newNodes(1)
		c.warmUp(t)
		c.breakAll(closedPort)
		if s := c.storm(t, 48, 0, nova); s.repeated != 2 {
			t.Errorf("%+v", s)
		}
	})
}

func TestRefusedCertificateCostsOneDownload(t *testing.T) {
	eachStorm(t, func(t *testing.T, pause time.Duration, next func() Download) {
		c := newNodes(3)
		c.nodes[2].fault, c.nodes[2].offer.Issuer = untrusted, "other"
		first := c.storm(t, 48, pause, next)
		time.Sleep(30 * 24 * time.Hour)
		if later := c.storm(t, 48, pause, next); first.from[failed] != 1 || first.from[viaBalancer] > 0 || len(later.from) != 2 {
			t.Errorf("first %+v, later %+v", first, later)
		}
	})
}

func TestUntrustedIssuerOfAllNodesCostsTwoDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(8)
		c.breakAll(untrusted)
		if s := c.storm(t, 20, time.Hour, nova); s.from[failed] != 2 || c.skipped()["certificate_refused"] != 18 {
			t.Errorf("%+v, %v", s, c.skipped())
		}
	})
}

func TestWithdrawnTargetReturnsWithAnotherIssuer(t *testing.T) {
	for name, repair := range map[string]func(*testing.T, *testCluster){
		"issuer":  func(_ *testing.T, c *testCluster) { c.nodes[1].offer.Issuer = "ca" },
		"command": func(t *testing.T, c *testCluster) { c.nodes[0].Retry(t.Context()) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(2)
			n := c.nodes[1]
			n.fault, n.offer.Issuer = untrusted, "other"
			c.storm(t, 4, time.Second, behindNAT)
			n.fault, n.offer.HTTPS = none, "n1:444"
			if s := c.storm(t, 4, time.Second, nova); s.from["n1"] > 0 || len(c.problems()) != 1 {
				t.Fatalf("another address is enough: %+v, %q", s, c.problems())
			}
			repair(t, c)
			if r := c.download(t, behindNAT()); r.from != "n1" || len(c.problems()) > 0 {
				t.Errorf("after a new %s: %+v, %q", name, r, c.problems())
			}
		})
	}
}

func TestBrokenHypervisorFailsOnceAndWithdrawsNoTarget(t *testing.T) {
	for _, isFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(3)
			if !isFirst {
				c.warmUp(t)
			}
			c.faults["10.2.0.1"] = untrusted
			if s := c.storm(t, 20, time.Hour, behindNAT); s.from[failed] != 1 || !isFirst && len(c.nodes[0].Withdrawals()) > 0 {
				t.Errorf("the broken hypervisor gets %+v", s)
			}
			if s := c.storm(t, 3, time.Second, sdk); !isFirst && len(s.from) != 3 {
				t.Errorf("clients that take no risk get %+v", s)
			}
			if s := c.storm(t, 9, time.Second, nova); len(s.from) != 3 || s.from[viaBalancer] > 0 {
				t.Errorf("the others get %+v", s)
			}
			if p := c.problems(); len(p) != 1 || !strings.HasPrefix(p[0], "the client 10.2.0.1 gets no direct downloads") {
				t.Errorf("problems: %q", p)
			}
		})
	}
}

func TestHypervisorBehindFirewallWithdrawsNoTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(3)
		c.warmUp(t)
		c.faults["10.2.0.1"] = dropsPackets
		images := 0
		s := c.storm(t, 7, 3*time.Minute, func() Download {
			d := behindNAT()
			images++
			d.ImageID = fmt.Sprint(images)
			return d
		})
		if s.from[viaBalancer] != 7 || s.repeated != 3 {
			t.Errorf("the broken hypervisor gets %+v", s)
		}
		if s := c.storm(t, 3, time.Second, sdk); len(s.from) != 3 || len(c.problems()) > 0 {
			t.Errorf("the others get %+v, problems %q", s, c.problems())
		}
	})
}

// The first refusal may have been the fault of its client.
func TestCertificateIsTriedOnceMoreIfItsIssuerIsTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(3)
		c.nodes[1].fault = untrusted
		if s := c.storm(t, 20, time.Hour, nova); s.from[failed] != 2 {
			t.Errorf("%+v", s)
		}
	})
}

func TestHealthCheckIsNoRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], nova()
		n.choose(t, d)
		n.HandshakeFailed(d.Proxy, false)
		time.Sleep(travelTime)
		if got := n.Withdrawals(); len(got) != 1 || got[0].Cause != "unreachable" {
			t.Errorf("after a health check: %v", got)
		}
		n.HandshakeFailed(d.Client, false)
		if got := n.Withdrawals(); len(got) != 1 || got[0].Cause != "certificate" {
			t.Errorf("after the late handshake of the client: %v", got)
		}
	})
}

func TestForeignHandshakeDoesNotHarmClientsThatArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(1)
		target, _ := c.nodes[0].Choose(t.Context(), behindNAT())
		c.nodes[0].HandshakeFailed(nova().Client, true)
		c.nodes[0].Arrive(target.Ticket)(true)
		if r := c.download(t, behindNAT()); r.from != "n0" || len(c.problems()) > 0 {
			t.Errorf("%+v, %q", r, c.problems())
		}
	})
}

func TestClientsThatDoNotRepeatGetOnlyReachedTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(3)
		first := c.download(t, sdk()).from
		if s := c.storm(t, 10, time.Second, sdk); !maps.Equal(s.from, map[string]int{first: 10}) || first == viaBalancer {
			t.Errorf("after %s, they get %+v", first, s)
		}
		link := nova()
		link.Link = true
		if got := c.nodes[0].choose(t, link); !strings.Contains(got, first) {
			t.Errorf("after %s, a link names %q", first, got)
		}

		c = newNodes(1)
		c.breakAll(closedPort)
		c.download(t, nova())
		if s := c.storm(t, 10, time.Hour, sdk); s.from[viaBalancer] != 10 {
			t.Errorf("they try a target that others have missed: %+v", s)
		}
	})
}

func TestUnusedLinkIsNoMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, link := newNodes(1), nova()
		link.Link = true
		for range 5 {
			if got := c.nodes[0].choose(t, link); got == "" || len(c.problems()) > 0 {
				t.Fatalf("%q, %q", got, c.problems())
			}
			time.Sleep(time.Minute)
		}
	})
}

// Such a node looks idle. The cause can also be an outage of the store, after which all clients must be redirected again.
func TestTargetThatAnswersWithErrorsPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(2)
		c.nodes[1].fault = answersWithError
		if s := c.storm(t, 20, time.Second/2, nova); s.from[failed] > 0 || s.repeated != maxMissers || len(c.problems()) != 1 {
			t.Errorf("%+v, %q", s, c.problems())
		}
		c.nodes[1].fault = none
		time.Sleep(time.Minute)
		if r := c.download(t, sdk()); r.from != "n1" || len(c.problems()) > 0 {
			t.Errorf("after the repair: %+v, %q", r, c.problems())
		}
	})
}

func TestWithdrawalSurvivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "direct.json")
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(2)
		n := c.nodes[1]
		n.fault, n.offer.Issuer, n.cfg.File = untrusted, "other", file
		ctx, stop := context.WithCancel(t.Context())
		go n.Run(ctx) // synctest waits for it
		before := c.storm(t, 4, 0, nova)
		synctest.Wait()
		restarted := New(n.cfg) // as after a crash
		stop()
		synctest.Wait()
		n.Service = restarted
		if after := c.storm(t, 4, time.Hour, nova); before.from[failed] != 1 || after.from[failed] != 0 || len(c.problems()) != 1 {
			t.Errorf("before %+v, after %+v, %q", before, after, c.problems())
		}
		for _, damaged := range []string{"", "{", `{"paths": [null, {"pause": {"count": -1}}]}`} {
			testkit.Must(t, os.WriteFile(file, []byte(damaged), 0o600))
			n.Service, n.fault = New(n.cfg), none
			if r := c.download(t, nova()); r.from != "n1" {
				t.Errorf("with the file %q: %+v", damaged, r)
			}
		}
	})
}
