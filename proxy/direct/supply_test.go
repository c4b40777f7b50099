package direct

import (
	"encoding/json"
	"maps"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestOwnerOfDataGetsFewerClients(t *testing.T) {
	for cached, want := range map[bool]map[string]int{
		false: {"n0": 3, "n1": 4, "n2": 5, "n3": 5}, // n0 sends three quarters of the image to three nodes, and n1 the rest
		true:  {"n0": 4, "n1": 4, "n2": 4, "n3": 4},
	} {
		testkit.Simulate(t, func(t *testing.T) {
			c := newNodes(4)
			for i, n := range c.nodes {
				n.cfg.Locate = func(d Data, off int64) (bool, bool) { return int64(i) == off/(d.Size*3/4), cached }
			}
			s := c.storm(t, want["n0"]+want["n1"]+want["n2"]+want["n3"], 100*time.Millisecond, func() Download {
				d := nova()
				d.Data = Data{Key: "key", Size: 1 << 30}
				return d
			})
			if !maps.Equal(s.from, want) {
				t.Errorf("cached %v: %v", cached, s.from)
			}
		})
	}
}

func TestOwnerOfSmallImageSuppliesOtherTargetsFirst(t *testing.T) {
	for _, copyTime := range []time.Duration{0, 3 * time.Second, time.Hour} {
		testkit.Simulate(t, func(t *testing.T) {
			c, begin := newNodes(4), time.Now()
			for i, n := range c.nodes {
				n.cfg.Locate = func(Data, int64) (bool, bool) { return i == 0, i == 0 || time.Since(begin) >= copyTime }
			}
			small := func() Download {
				d := nova()
				d.Data = Data{Key: "key", Size: 1 << 20}
				return d
			}
			s := c.storm(t, 24, time.Millisecond, small)
			if wait := min(copyTime, supplyTime); s.slowest < wait-time.Second/4 || s.slowest > wait+time.Second || len(s.from) != 4 ||
				copyTime > 0 && s.from["n0"] > 4 {
				t.Errorf("with copies of %s: %+v", copyTime, s)
			}
			time.Sleep(supplyTime)
			c.nodes[0].offer.Load = -100
			if r := c.download(t, small()); r.from != "n0" || r.took > time.Second/4 {
				t.Errorf("a client waits for copies that no node reads: %+v", r)
			}
		})
	}
}

func TestWaitForCopiesEndsSoonAndNeedsFewQuestions(t *testing.T) {
	for _, copyTime := range []time.Duration{80 * time.Millisecond, time.Hour} {
		testkit.Simulate(t, func(t *testing.T) {
			c, begin, d := newNodes(2), time.Now(), nova()
			for i, n := range c.nodes {
				n.cfg.Locate = func(Data, int64) (bool, bool) { return i == 0, i == 0 || time.Since(begin) >= copyTime }
			}
			d.Data = Data{Key: "key", Size: 1 << 20}
			c.download(t, d) // makes n1 read the data
			c.nodes[0].offer.Load = -100
			r, wait := c.download(t, d), min(copyTime, supplyTime)
			if asked := c.asked.Load(); r.from != "n0" || r.took < wait || r.took > wait+time.Second/10 || asked > 15 {
				t.Errorf("with copies of %s: %+v after %d questions", copyTime, r, asked)
			}
		})
	}
}

func TestCopiesOfRawDiskCountByTheirBytes(t *testing.T) {
	const size, extent = 16 << 30, 64 << 20
	for name, disk := range map[string]struct {
		used       int64 // the rest is zeros
		owners     int64 // so many nodes own the extents in turn
		compressed bool
		want       int // clients of n0, if each other node has 10
	}{
		"a copy is as large as three compressed downloads": {extent, 1, true, 1},
		"a copy is tiny beside a download with all zeros":  {extent, 1, false, 10},
		"an image without zeros may be compressed already": {size, 1, true, 7},
		"all nodes own a part of the little data":          {8 * extent, 4, true, 10},
		"an empty disk needs no copy":                      {0, 1, true, 10},
	} {
		testkit.Simulate(t, func(t *testing.T) {
			c := newNodes(4)
			for i, n := range c.nodes {
				n.cfg.IsZero = func(_ Data, off int64) bool { return off >= disk.used }
				n.cfg.Locate = func(_ Data, off int64) (bool, bool) { return off/extent%disk.owners == int64(i), off >= disk.used }
			}
			s := c.storm(t, 30+disk.want, 2*supplyTime, func() Download {
				d := nova()
				d.Data, d.Compressed = Data{Key: "key", Size: size}, disk.compressed
				return d
			})
			if !maps.Equal(s.from, map[string]int{"n0": disk.want, "n1": 10, "n2": 10, "n3": 10}) {
				t.Errorf("%s: %v", name, s.from)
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
