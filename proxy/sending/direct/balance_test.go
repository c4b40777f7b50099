package direct

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func largeDownload() Download {
	d := nova()
	d.Data = Data{Key: "key", Size: 64 << 20}
	return d
}

func ownsAll(Data, int64) (owned, cached bool) { return true, false }

func TestSimultaneousStormSpreadsExactly(t *testing.T) {
	for _, size := range []struct{ nodes, each int }{{32, 1}, {16, 2}, {8, 4}, {4, 12}} {
		synctest.Test(t, func(t *testing.T) {
			c, clients := newNodes(size.nodes), size.nodes*size.each
			c.jitter, c.nodes[1].cfg.Locate = 30*time.Millisecond, ownsAll
			c.entries = size.nodes / 2
			for storm := range 2 {
				s := c.storm(t, clients, 0, largeDownload)
				for _, n := range c.nodes {
					if s.from[n.node.ID] != size.each {
						t.Fatalf("%+v, storm %d: %+v", size, storm, s)
					}
				}
				if asked := int(c.asked.Swap(0)) / clients; asked > 20+4*size.nodes {
					t.Errorf("%+v: %d questions for each client", size, asked)
				}
			}
		})
	}
}

func TestOnlyClientOfImageGetsNodeWithData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(4)
		c.nodes[2].cfg.Locate = ownsAll
		for i := range copyLoad {
			d := largeDownload()
			d.ImageID = fmt.Sprint("image", i)
			if r := c.download(t, d); r.from != "n2" {
				t.Errorf("image %d comes from %s", i, r.from)
			}
		}
		c.nodes[2].offer.Load++
		if r := c.download(t, largeDownload()); r.from == "n2" {
			t.Error("a much busier owner gets the client")
		}
	})
}

// testLink knows its slowdown some time after the first call of Measure.
type testLink struct {
	slowdown float64
	needs    time.Duration
	begin    atomic.Pointer[time.Time]
}

func (l *testLink) Measure() { l.begin.CompareAndSwap(nil, new(time.Now())) }

func (l *testLink) IsUncertain() bool {
	begin := l.begin.Load()
	return begin == nil || time.Since(*begin) < l.needs
}

func (l *testLink) Slowdown(string) float64 {
	if l.IsUncertain() {
		return 1
	}
	return l.slowdown
}

func TestSlowNodeGetsItsShareOfFirstStorm(t *testing.T) {
	for needs, want := range map[time.Duration]int{2 * time.Second: 2, time.Hour: 7} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(4)
			for _, n := range c.nodes {
				n.cfg.Link = &testLink{slowdown: 1, needs: time.Second / 4}
			}
			c.jitter, c.nodes[3].cfg.Link = time.Millisecond, &testLink{slowdown: 4, needs: needs}
			if r := c.download(t, largeDownload()); r.took > 2*c.travel {
				t.Errorf("a single download waits: %+v", r)
			}
			s := c.storm(t, 27, 0, largeDownload)
			if s.from["n3"] != want || s.from[viaBalancer] > 0 || s.slowest > min(needs, measureTime)+time.Second/2 {
				t.Errorf("with a measurement of %s: %+v", needs, s)
			}
		})
	}
}

func TestQuestionWithWrongPlacesIsRefused(t *testing.T) {
	for _, places := range [][]int64{{-1}, {0, 100}, make([]int64, sampleCount+1)} {
		text, err := json.Marshal(question{Key: "0123456789abcdef", Data: Data{Key: "key", Size: 100}, Places: places})
		testkit.Must(t, err)
		if _, err := newNodes(1).nodes[0].Answer(t.Context(), text); err == nil {
			t.Errorf("the places %v are accepted", places)
		}
	}
}
