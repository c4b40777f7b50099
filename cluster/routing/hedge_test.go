package routing

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// halts stops a node for 100 ms every two seconds until ctx ends, and returns the number of
// stops.
func (w *simulation) halts(ctx context.Context, id string) (times int) {
	for {
		select {
		case <-time.After(1900 * time.Millisecond):
			w.halt(id, 100*time.Millisecond)
			times++
		case <-ctx.Done():
			return times
		}
	}
}

// A node stops for 100 ms every two seconds. Readers do not wait if another node has the
// data.
func TestReadersDoNotWaitForPausingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := append(members(3, "a"), placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready})
		w := settleOn(t, imageSize, func() cachestore.Config {
			return cachestore.Config{Geometry: small, Memory: 64 * small.ChunkSize}
		}, nodes...)
		if failed := w.storm(3, ids(nodes[:3])...); failed > 0 {
			t.Fatalf("%d clients failed", failed)
		}
		reader := w.nodes["reader"]
		measure := func(reads int) (waits []time.Duration) {
			for range reads {
				i := w.random.IntN(small.ChunkCount(imageSize))
				began := time.Now()
				b, err := reader.client.Open(t.Context(), w.object(), small.ChunkOffset(i), small.ChunkLen(i, imageSize))
				if err == nil {
					_, err = io.Copy(io.Discard, b)
					_ = b.Close()
				}
				testkit.Must(t, err)
				waits = append(waits, time.Since(began))
				reader.store.Drop(w.object().Key)
				time.Sleep(10 * time.Millisecond)
			}
			slices.Sort(waits)
			return waits
		}
		time.Sleep(chainTime)
		before := measure(1000)
		ctx, stop := context.WithCancel(t.Context())
		times := 0
		var wg sync.WaitGroup
		wg.Go(func() { times = w.halts(ctx, nodes[1].ID) })
		during := measure(4000)
		stop()
		wg.Wait()
		late := 0
		for _, d := range during {
			if d > 60*time.Millisecond {
				late++
			}
		}
		c := reader.r.Stats()
		t.Logf("the node stopped %d times; p99 was %v before and %v during the stops; %d of %d reads waited; %+v", times, before[len(before)*99/100], during[len(during)*99/100], late, len(during), c)
		if times == 0 || c.HedgesWon == 0 {
			t.Error("no backup request was needed: the test proves nothing")
		}
		if late > 0 {
			t.Errorf("%d reads waited for a node although others had the data", late)
		}
		w.once()
		w.close()
	})
}

// A node stops in the middle of its answers. Another node continues at the next byte.
func TestBackupContinuesStalledAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := append(members(3, "a"), placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready})
		w := settle(t, imageSize, nodes...)
		if failed := w.storm(3, ids(nodes[:3])...); failed > 0 {
			t.Fatalf("%d clients failed", failed)
		}
		w.pause = 2 * time.Millisecond // between two pieces
		reader := w.nodes["reader"]
		rounds := 0
		for ; rounds < 40 && reader.r.Stats().StallsWon < 5; rounds++ {
			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() {
				for ctx.Err() == nil {
					time.Sleep(time.Duration(1+w.random.IntN(10)) * time.Millisecond)
					w.halt(nodes[w.random.IntN(3)].ID, 300*time.Millisecond)
				}
			})
			if err := w.fetch("reader"); err != nil {
				t.Error(err)
			}
			stop()
			wg.Wait()
			reader.store.Drop(w.object().Key)
		}
		t.Logf("after %d rounds: %+v", rounds, reader.r.Stats())
		if reader.r.Stats().StallsWon == 0 {
			t.Error("no stalled answer was continued: the test proves nothing")
		}
		w.once()
		w.close()
	})
}

// A slow owner does not cause a second fetch. Readers wait for data that no other node has.
func TestSlowOwnerCausesNoSecondFetch(t *testing.T) {
	for name, nodes := range clustersOfAllSizes() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := settle(t, imageSize, nodes...)
				for _, n := range w.nodes {
					n.r.RelayFrom(nil) // nodes in chains send almost no backup requests
				}
				ctx, stop := context.WithCancel(t.Context())
				var times atomic.Int64
				var wg sync.WaitGroup
				for some := range slices.Chunk(nodes, 3) { // one of the three nodes is always halted
					wg.Go(func() {
						for ctx.Err() == nil {
							time.Sleep(time.Duration(1+w.random.IntN(10)) * time.Millisecond)
							w.halt(some[w.random.IntN(len(some))].ID, 150*time.Millisecond)
							times.Add(1)
						}
					})
				}
				if failed := w.storm(len(nodes)+3, ids(nodes)...); failed > 0 {
					t.Errorf("%d clients failed", failed)
				}
				stop()
				wg.Wait()
				var all Stats
				for _, n := range w.nodes {
					c := n.r.Stats()
					all.Requests += c.Requests
					all.Hedged += c.Hedged
					all.Stalled += c.Stalled
				}
				t.Logf("%d stops; %+v", times.Load(), all)
				if times.Load() == 0 || all.Hedged+all.Stalled == 0 {
					t.Error("no node was slow: the test proves nothing")
				}
				w.once()
				w.close()
			})
		})
	}
}

// Only a share of all requests gets a backup.
func TestBackupRequestsStayWithinBudget(t *testing.T) {
	for _, share := range []float64{0, 0.05, 1} {
		p := newLatencyTracker(share)
		for range 10_000 {
			p.beginRequest("n", 1)
			p.allowBackup(true)
		}
		if c := p.stats; float64(c.Hedged) > share*10_000+maxHedgeBurst || float64(c.Hedged) < share*10_000 || share == 0 && c.Hedged > 0 || c.Hedged+c.DeniedHedges != c.Requests {
			t.Errorf("with the budget %v: %+v", share, c)
		}
	}
}

// A first byte is late if 95 % of the previous ones were faster.
func TestLateFirstByteIsRelativeToHistory(t *testing.T) {
	p := newLatencyTracker(1)
	if d := p.beginRequest("n", 1); d != minHedgeDelay {
		t.Errorf("limit for a new node: %v", d)
	}
	for i := range 100 { // the oldest values are overwritten
		d := time.Duration(100-i) * 10 * time.Millisecond
		p.recordFirstByte("n", 1, d)
	}
	if d := p.beginRequest("n", 1); d < 600*time.Millisecond || d > 640*time.Millisecond {
		t.Errorf("limit after %d answers in 10 to 640 ms: %v", latencySamples, d)
	}
	if d := p.beginRequest("n", 2); d != minHedgeDelay {
		t.Errorf("limit for another kind of owner: %v", d)
	}
	for range latencySamples {
		p.recordFirstByte("n", 1, time.Millisecond)
	}
	if d := p.beginRequest("n", 1); d != minHedgeDelay {
		t.Errorf("limit for a fast node: %v", d)
	}
}

// lossy is an answer over a WAN. It begins after one round trip, and each lost packet costs
// another one.
type lossy struct {
	off, end int64
	lost     time.Duration
}

func (s *lossy) Next() (chunk.Piece, error) {
	if s.off == s.end {
		return chunk.Piece{}, io.EOF
	}
	p := chunk.Piece{Index: small.ChunkIndex(s.off), Off: s.off, Len: 1 << 10, Data: make([]byte, 1<<10)}
	switch {
	case s.off == 0:
		time.Sleep(200 * time.Millisecond)
	case s.off%(8<<10) == 0:
		time.Sleep(s.lost)
	default:
		time.Sleep(time.Millisecond)
	}
	s.off += p.Len
	return p, nil
}

func (*lossy) Close() error { return nil }

// On a slow network, a lost packet does not cause a backup request, but a stall does.
func TestLostPacketsCauseNoBackupOnSlowNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		late, slow, lost time.Duration
		hedged, stalled  bool
	}{
		"lan":         {lost: 300 * time.Millisecond, hedged: true, stalled: true},
		"wan":         {late: 250 * time.Millisecond, slow: 500 * time.Millisecond, lost: 300 * time.Millisecond},
		"wan, stalls": {late: 250 * time.Millisecond, slow: 500 * time.Millisecond, lost: 600 * time.Millisecond, stalled: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := members(3, "a")
				w := settle(t, 1, nodes...)
				n := w.nodes[nodes[0].ID]
				r := New(Config{Members: n, Peers: n, Geometry: small, HedgeBudget: 1, HedgeAfter: c.late, StallAfter: c.slow})
				owner := step{node: nodes[1], owner: cluster.ZoneOwner, open: func(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
					return &lossy{off, off + n, c.lost}, nil
				}}
				st, err := openFailoverStream(t.Context(), r, 0, chunk.Object{Key: "p:test", Size: small.ChunkSize}, 0, -1, []step{owner})
				for err == nil {
					_, err = st.Next()
				}
				_ = st.Close()
				if got := r.Stats(); !errors.Is(err, io.EOF) || got.Hedged > 0 != c.hedged || got.Stalled > 0 != c.stalled {
					t.Errorf("%+v, %v", got, err)
				}
				w.close()
			})
		})
	}
}

// The number of concurrent backup requests is limited, also if many answers stall at once.
func TestBackupsForStalledAnswersAreLimited(t *testing.T) {
	p := newLatencyTracker(0)
	var all []func()
	for range 3 * maxStallBackups {
		if release, ok := p.allowBackup(false); ok {
			all = append(all, release)
		}
	}
	if c := p.stats; len(all) != maxStallBackups || c.Stalled != maxStallBackups || c.DeniedHedges != 2*maxStallBackups {
		t.Errorf("%d backup requests at the same time: %+v", len(all), c)
	}
	all[0]()
	if _, ok := p.allowBackup(false); !ok {
		t.Error("a finished backup request still counts")
	}
}
