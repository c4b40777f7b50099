//go:build servers

package cluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A node keeps copies of popular extents of other nodes. The last client reads no data
// from other nodes, although the memory of the node is much smaller than the image. Then the
// other nodes pause for 100 ms per second. Reads continue from the copies, and the store
// still sends only one copy.
func TestPopularExtentsHaveCopies(t *testing.T) {
	testenv.TakeTurn(t)
	web := testenv.Nginx(t, "")
	nodes := testenv.Cluster(t, 3, append([]string{"cache.memory.size=64MiB"}, nodetest.WebStore...)...)
	w := nodetest.CreateWebImage(t, nodes[0], web, 330<<20+99) // six extents
	fetch := func() float64 {
		const metric = `glimpse_peer_read_bytes_total{zone="same"}`
		before := nodetest.ReadMetric(t, nodes[0], metric)
		testkit.Must(t, w.Fetch(nodes[0]))
		return nodetest.ReadMetric(t, nodes[0], metric) - before
	}
	first := fetch()
	if first < 64<<20 { // by chance, the other nodes own no full extent
		nodes[0], nodes[1] = nodes[1], nodes[0]
		first = fetch()
	}
	if first == 0 {
		t.Error("no node has read from another one: the test proves nothing")
	}
	// Only reads within ten seconds make an extent popular. On a busy machine, the whole image takes longer.
	const extent = 64 << 20
	for off, size := int64(0), int64(len(w.Data)); off < size; off += extent {
		for range 3 {
			testkit.Must(t, fetchRange(w, nodes[0], off, min(extent, size-off)))
		}
	}
	if last := fetch(); last > 0 {
		t.Errorf("the last client cost others %.0f bytes, the first one %.0f", last, first)
	}

	reader := startSmallNode(t, nodes)
	won := func() float64 {
		return nodetest.ReadMetric(t, reader, `glimpse_peer_hedged_requests_won_total{reason="slow"}`) + nodetest.ReadMetric(t, reader, `glimpse_peer_hedged_requests_won_total{reason="stalled"}`)
	}
	quiet, every, pauses := 1500*time.Millisecond, time.Second, 2
	if os.Getenv("GLIMPSE_LONG") != "" { // one node is paused with the documented probability
		quiet, every, pauses = 15*time.Second, 2*time.Second, 15
	}
	before := measureReads(w, reader, quiet)
	had, times := won(), 0
	var during []time.Duration
	for tries := 0; won() == had && tries < 8; tries++ {
		n := nodes[1+tries%2] // in turn, because no reader waits for a node that by chance owns no extent
		var wg sync.WaitGroup
		wg.Go(func() {
			for range pauses {
				time.Sleep(every - 100*time.Millisecond)
				n.Signal(syscall.SIGSTOP)
				time.Sleep(100 * time.Millisecond)
				n.Signal(syscall.SIGCONT)
				times++
			}
		})
		during = append(during, measureReads(w, reader, every*time.Duration(pauses)+200*time.Millisecond)...)
		wg.Wait()
	}
	t.Logf("wait for a chunk: %s; while nodes stopped %d times: %s; taken over %.0f times", describeDurations(before), times, describeDurations(during), won()-had)
	if times == 0 || won() == had {
		t.Error("no backup request was sent")
	}
	if g := w.BytesServed(); g > 1.01 {
		t.Errorf("the origin sent %.4f copies", g)
	}
}

// startSmallNode starts a node that owns no extents and has almost no cache.
func startSmallNode(t *testing.T, nodes []*testenv.Node) *testenv.Node {
	dsn, join := "", ""
	for _, a := range nodes[0].Args() {
		if v, ok := strings.CutPrefix(a, "registry.url="); ok {
			dsn = v
		}
		if v, ok := strings.CutPrefix(a, "listen.gossip="); ok {
			join = v
		}
	}
	sets := append(testenv.MemberSettings(t, "reader", dsn, join, t.TempDir()), nodetest.WebStore...)
	n := testenv.Glimpse(t, append(sets, "node.role=client", "cache.memory.size=32MiB", "cache.disk.size=0", "cache.read_ahead=0")...)
	nodetest.WaitForCluster(t, append(slices.Clone(nodes), n)...)
	return n
}

// measureReads reads random chunks for a while, some of them in parallel. It returns the
// duration of each read.
func measureReads(w *nodetest.WebImage, n *testenv.Node, d time.Duration) (all []time.Duration) {
	draw := testkit.Rand(w.T)
	var wg sync.WaitGroup
	var mu sync.Mutex
	const chunk = 4 << 20
	const length = chunk - 1 // a whole chunk would join a chain, which sends no early backup requests
	end := time.Now().Add(d)
	for range 4 {
		wg.Go(func() {
			for time.Now().Before(end) {
				off := draw.Int64N(int64(len(w.Data))/chunk) * chunk
				began := time.Now()
				if err := fetchRange(w, n, off, length); err != nil {
					w.T.Error(err)
					return
				}
				mu.Lock()
				all = append(all, time.Since(began))
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return all
}

// fetchRange downloads a part of the image, and compares it.
func fetchRange(w *nodetest.WebImage, n *testenv.Node, off, length int64) error {
	r, err := http.NewRequestWithContext(w.T.Context(), http.MethodGet, n.URL("/v2/images/"+w.ID+"/file"), nil)
	if err != nil {
		return err
	}
	r.Header.Set("Range", nodetest.RangeHeader(off, length))
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("after %d bytes at %d: %w", len(got), off, err)
	}
	if !bytes.Equal(got, w.Data[off:off+length]) {
		return fmt.Errorf("%s: the %d bytes at %d are wrong", resp.Status, len(got), off)
	}
	return nil
}

// describeDurations summarizes durations.
func describeDurations(d []time.Duration) string {
	if len(d) == 0 {
		return "none"
	}
	slices.Sort(d)
	at := func(of int) time.Duration { return d[len(d)*of/100].Round(time.Millisecond) }
	return fmt.Sprintf("%d, p50 %v, p99 %v", len(d), at(50), at(99))
}
