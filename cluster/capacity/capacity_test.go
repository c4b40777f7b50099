package capacity

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cluster/placement"
)

func storm(n *testNode)   { n.clients = 1e12 }
func quarter(n *testNode) { n.link /= 4 }
func measure(n *testNode) { n.Measure() }

func TestAllLearnOfSlowLinkDuringStorm(t *testing.T) {
	for link, nodes := range map[float64]int{usualLink: 200, 100 * usualLink: 3} {
		simulate(t, nodes, nil, func(t *testing.T, w *testNetwork) {
			w.withAll(func(n *testNode) { n.link = link })
			w.withAll(storm)
			w.expectAfter(t, 5*time.Second, nil)
			w.nodes["n1"].with(func(n *testNode) { n.link /= 20 })
			w.expectAfter(t, 3*time.Second, map[string]float64{"n1": 20})
			w.nodes["n1"].with(func(n *testNode) { n.link = link })
			w.expectAfter(t, 3*time.Second, nil)
			if asked := w.takeQuestions(); asked > 50+10*nodes {
				t.Errorf("%d nodes have asked %d questions", nodes, asked)
			}
		})
	}
}

func TestIdleNodesMeasureOnlyOnRequestOrWhileSlow(t *testing.T) {
	simulate(t, 8, nil, func(t *testing.T, w *testNetwork) {
		w.nodes["n1"].with(quarter)
		w.expectAfter(t, 2*checkTime, nil)
		if asked := w.takeQuestions(); asked > 0 {
			t.Errorf("%d questions", asked)
		}
		w.nodes["n1"].Measure()
		w.expectAfter(t, time.Second, map[string]float64{"n1": 4})
		w.expectAfter(t, verdictTime+time.Second, map[string]float64{"n1": 4})
		w.nodes["n1"].with(func(n *testNode) { n.link = usualLink })
		w.expectAfter(t, checkTime+time.Second, nil)
	})
}

func TestEqualNodesAreNeverSlow(t *testing.T) {
	for name, change := range map[string]func(*testNetwork){
		"slow clients": func(w *testNetwork) { w.nodes["n1"].with(func(n *testNode) { n.clients = usualLink / 50 }) },
		"late filler": func(w *testNetwork) {
			w.withAll(func(n *testNode) { n.link *= 100 })
			w.withAll(storm)
			w.nodes["n1"].with(func(n *testNode) { n.clients, n.delay = usualLink/10, time.Second/2 })
		},
		"all links change": func(w *testNetwork) {
			w.withAll(quarter)
			w.nodes["n1"].with(storm)
		},
		"a short disturbance": func(w *testNetwork) {
			w.nodes["n1"].with(quarter)
			w.nodes["n1"].Measure()
			time.Sleep(2 * fullTime)
			w.nodes["n1"].with(func(n *testNode) { n.link = usualLink * 3 / 4 })
		},
		"one faster node": func(w *testNetwork) {
			w.nodes["n1"].with(func(n *testNode) { n.link *= 10 })
			w.withAll(storm)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, nil, func(t *testing.T, w *testNetwork) {
				w.withAll(measure)
				time.Sleep(checkTime + time.Second)
				change(w)
				for range 150 {
					w.expectAfter(t, watchInterval, nil)
				}
			})
		})
	}
}

func TestLimitCountsAsCapacity(t *testing.T) {
	simulate(t, 4, nil, func(t *testing.T, w *testNetwork) {
		w.withAll(func(n *testNode) { n.limit = 100 * usualLink })
		w.nodes["n1"].with(func(n *testNode) { n.limit = usualLink / 5 })
		w.expectAfter(t, 3*time.Second, map[string]float64{"n1": 5})
		w.nodes["n1"].with(func(n *testNode) { n.limit = 0 })
		w.expectAfter(t, 3*time.Second, nil)
	})
}

func TestFarSitesAreComparedWithinTheirZone(t *testing.T) {
	for site, want := range map[string]map[string]float64{"rack": {"n1": 4}, "far": nil, "edge": nil, "hypervisor": nil} {
		describe := func(i int, n *placement.Node, c *Config) {
			n.Zone, n.Edge, c.FarZones = n.ID, i == 1 && site == "edge", site == "far"
			if i == 1 && site == "hypervisor" {
				n.Role = placement.Client
			}
		}
		simulate(t, 4, describe, func(t *testing.T, w *testNetwork) {
			w.nodes["n1"].with(quarter)
			w.withAll(storm)
			w.expectAfter(t, 3*time.Second, want)
		})
	}
}

func TestStormWaitsOnlyOnceForFastLink(t *testing.T) {
	for link, want := range map[float64]bool{usualLink: true, 10 * usualLink: false} {
		simulate(t, 4, nil, func(t *testing.T, w *testNetwork) {
			w.withAll(func(n *testNode) { n.link = link })
			n := w.nodes["n1"]
			first := n.IsUncertain()
			n.Measure()
			time.Sleep(time.Duration(4 * minFiller / link * 1e9))
			second := n.IsUncertain()
			time.Sleep(checkTime)
			if !first || second || n.IsUncertain() != want {
				t.Errorf("%.0f bytes per second are uncertain: %v, %v, %v", link, first, second, n.IsUncertain())
			}
		})
	}
}

func TestBackgroundWorkWaitsOnlyForStartOfStorm(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, w *testNetwork) {
		n := w.nodes["n0"]
		for _, clients := range []float64{usualLink, 0, usualLink} {
			n.with(func(n *testNode) { n.clients = clients })
			for begin := time.Now(); time.Since(begin) < 2*yieldTime; time.Sleep(10 * time.Second) {
				if want := clients > 0 && time.Since(begin) < yieldTime; n.ClientsNeedLink() != want {
					t.Fatalf("after %s with %.0f bytes per second, want %v", time.Since(begin), clients, want)
				}
			}
		}
	})
}

func TestVerdictEndsWithoutItsNode(t *testing.T) {
	restarted := func(_ int, n *placement.Node, _ *Config) { n.Epoch = 2 }
	simulate(t, 1, restarted, func(t *testing.T, w *testNetwork) {
		n := w.nodes["n0"]
		n.note("n0", verdict{Slowdown: 4, Epoch: 1})
		n.note("gone", verdict{Slowdown: 4})
		w.expectAfter(t, time.Second, nil)
		if time.Sleep(verdictTime); len(*n.slow.Load()) > 0 {
			t.Errorf("verdicts: %v", *n.slow.Load())
		}
	})
}

func TestWrongQuestionsDoNoHarm(t *testing.T) {
	for _, text := range []string{``, `{"kind": "later"}`, `{"kind": "verdict", "verdict": {"slowdown": 1e300}}`} {
		if _, err := New(Config{}).Answer(t.Context(), []byte(text)); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	for text, want := range map[string]int{`{"rate": -1}`: minFiller, `{"rate": 1e300}`: maxFiller} {
		if filler, err := Filler(t.Context(), []byte(text)); len(filler) != want {
			t.Errorf("%s gets %d bytes: %v", text, len(filler), err)
		}
	}
}

func TestBackgroundWorkWaitsForLastClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now Traffic
		m := New(Config{Traffic: func() Traffic { return now }})
		for i, clients := range []int{1, 3, 0, 1, 1, 1, 0, 0, 1} {
			now.WaitingClients = clients
			if time.Sleep(2 * time.Second); m.ClientsNeedLink() != (i > 0 && i < 8) {
				t.Errorf("step %d has the wrong answer", i)
			}
		}
	})
}

func TestLinkIsFullOnlyAtItsMeasuredRate(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testNode)
		want   bool
	}{
		"storm":              {func(*testNode) {}, true},
		"full load balancer": {func(n *testNode) { n.clients = usualLink / 3 }, false},
		"limit":              {func(n *testNode) { n.limit = usualLink / 2 }, false},
		"slow node": {func(n *testNode) {
			if n.self.ID == "n0" {
				quarter(n)
			}
		}, false},
	} {
		var bytes [3]atomic.Int64
		count := func(i int, _ *placement.Node, c *Config) { c.OnFullLink = func(n int64) { bytes[i].Add(n) } }
		simulate(t, len(bytes), count, func(t *testing.T, w *testNetwork) {
			w.withAll(func(n *testNode) { storm(n); c.change(n) })
			time.Sleep(time.Minute)
			if seconds := bytes[0].Load() / usualLink; c.want && seconds < 50 || !c.want && seconds > 0 {
				t.Errorf("%s: the link was full for %d s", name, seconds)
			}
		})
	}
}
