package membership

import (
	"math"
	"testing"
	"time"

	"github.com/hashicorp/serf/coordinate"
	"pgregory.net/rapid"

	"glimpse/bench/testkit"
)

func TestProbesEstimateRoundTripTimes(t *testing.T) {
	nodes := startCluster(t, 3, nil)
	for _, n := range nodes {
		for _, other := range nodes {
			if n == other {
				continue
			}
			testkit.WaitUntil(t, "an estimate for each node", func() bool { _, ok := n.RTT(other.config.Self.ID); return ok })
			if rtt, _ := n.RTT(other.config.Self.ID); rtt <= 0 || rtt > time.Second {
				t.Errorf("%v on loopback", rtt)
			}
		}
	}
	if _, ok := nodes[0].RTT("nobody"); ok {
		t.Error("an unknown node has a round-trip time")
	}
	gone := nodes[2]
	gone.Close()
	testkit.WaitUntil(t, "the position of the failed node is removed", func() bool {
		_, ok := nodes[0].RTT(gone.config.Self.ID)
		nodes[0].coordinates.mu.Lock()
		defer nodes[0].coordinates.mu.Unlock()
		return !ok && len(nodes[0].coordinates.byInstance) == 1
	})
}

func TestCoordinateRoundTrip(t *testing.T) {
	if b := encodeCoordinate(coordinate.NewCoordinate(coordinate.DefaultConfig())); len(b) != coordinateBytes {
		t.Fatalf("the library uses another number of dimensions: %d bytes", len(b))
	}
	testkit.Property(t, func(t *rapid.T) {
		c := coordinate.NewCoordinate(coordinate.DefaultConfig())
		number := rapid.Float64Range(-maxCoordinate, maxCoordinate)
		for i := range c.Vec {
			c.Vec[i] = number.Draw(t, "v")
		}
		c.Adjustment = number.Draw(t, "adjustment")
		b := encodeCoordinate(c)
		got, ok := decodeCoordinate(b)
		if !ok || len(b) != coordinateBytes {
			t.Fatalf("%v is not decoded", c)
		}
		for i := range c.Vec {
			if got.Vec[i] != float64(float32(c.Vec[i])) {
				t.Fatalf("%v is decoded as %v", c, got)
			}
		}
		if got.Adjustment != float64(float32(c.Adjustment)) || got.Height != float64(float32(c.Height)) {
			t.Fatalf("%v is decoded as %v", c, got)
		}
		for cut := range b {
			if _, ok := decodeCoordinate(b[:cut]); ok {
				t.Fatalf("%d bytes are accepted", cut)
			}
		}
		bad := rapid.SampledFrom([]float64{math.NaN(), math.Inf(1), math.Inf(-1), 2 * maxCoordinate}).Draw(t, "bad")
		c.Vec[rapid.IntRange(0, coordinateDims-1).Draw(t, "at")] = bad
		if _, ok := decodeCoordinate(encodeCoordinate(c)); ok {
			t.Fatalf("%v is accepted", bad)
		}
	})
}

func FuzzDecodeCoordinate(f *testing.F) {
	f.Add(encodeCoordinate(coordinate.NewCoordinate(coordinate.DefaultConfig())))
	f.Fuzz(func(t *testing.T, b []byte) {
		far, err := newCoordinates()
		testkit.Must(t, err)
		c, ok := decodeCoordinate(b)
		if !ok {
			return
		}
		if _, err := far.client.Update("n", c, time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if d := far.client.DistanceTo(c); d < 0 {
			t.Errorf("%v is %v away", c, d)
		}
	})
}
