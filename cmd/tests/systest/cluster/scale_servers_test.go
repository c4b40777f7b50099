//go:build servers

package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
	"glimpse/cmd/tests/systest/nodetest"
)

// clusterView is the cluster as one node sees it.
type clusterView struct {
	Self  string
	Nodes []struct {
		ID, Name, State, Zone string
		Vitals                *struct {
			Given    int64 `json:"given_bytes"`
			Taken    int64 `json:"taken_bytes"`
			Disk     int64 `json:"disk_bytes"`
			Handover string
		}
	}
}

func readClusterView(t *testing.T, n *testenv.Node) (s clusterView) {
	t.Helper()
	_, text := nodetest.On(t, n.Ops).Text("GET", "/cluster", "")
	testkit.Must(t, json.Unmarshal([]byte(text), &s))
	return s
}

// scalingCluster is a cluster with small extents and a shared folder of images.
type scalingCluster struct {
	t      *testing.T
	dsn    string
	images string // the folder
	join   string
	bin    string // program of the nodes; "": the current version
	nodes  []*testenv.Node
	geo    chunk.Geometry
}

// storedImage is an image in the folder.
type storedImage struct {
	id   string
	key  chunk.Key
	data []byte
}

// newScaled creates the database and the images through a temporary node. The caches of all
// later nodes are empty.
func newScaled(t *testing.T, sizes ...int) (*scalingCluster, []storedImage) {
	s := &scalingCluster{t: t, dsn: testenv.MariaDB(t), images: t.TempDir(), geo: chunk.Geometry{ChunkSize: 4 << 20, ChunksPerExtent: 1}}
	alone := []string{"registry.url=" + s.dsn, "stores.main.path=" + s.images, "stores.main.shared=true"}
	first := testenv.NewGlimpse(t, alone...)
	smallExtents(t, testenv.Binary(t), s.dsn)
	if len(sizes) == 0 {
		return s, nil
	}
	first.Start()
	a := nodetest.On(t, first.API)
	var all []storedImage
	for i, size := range sizes {
		k := storedImage{data: testkit.DataBytes(t, size)}
		file := filepath.Join(t.TempDir(), "image")
		testkit.Must(t, os.WriteFile(file, k.data, 0o600))
		k.id = a.Create(fmt.Sprint("image-", i), "raw")
		a.Upload(k.id, file)
		k.key = chunk.ContentKey("sha512", a.Show(k.id)["os_hash_value"].(string), int64(size), "")
		all = append(all, k)
	}
	first.Stop()
	return s, all
}

// start starts another node.
func (s *scalingCluster) start(more ...string) *testenv.Node {
	sets := append(testenv.MemberSettings(s.t, fmt.Sprint("n", len(s.nodes)+1), s.dsn, s.join, s.images), more...)
	if s.join == "" {
		s.join = strings.TrimPrefix(sets[1], "listen.gossip=")
	}
	n := testenv.NewGlimpse(s.t, sets...)
	if s.bin != "" {
		n.SetBinary(s.bin)
	}
	n.Start()
	s.nodes = append(s.nodes, n)
	return n
}

// empty removes all images from the folder. The marker of the folder stays.
func (s *scalingCluster) empty() {
	away := s.images + ".away"
	testkit.Must(s.t, os.Rename(s.images, away))
	testkit.Must(s.t, os.Mkdir(s.images, 0o755))
	testkit.Must(s.t,
		os.Rename(filepath.Join(away, nodetest.FolderMarker), filepath.Join(s.images, nodetest.FolderMarker)))
}

// ringOf returns the placement map for these nodes, and the nodes by their ids.
func (s *scalingCluster) ringOf(nodes ...*testenv.Node) (*placement.Map, map[string]*testenv.Node) {
	var all []placement.Node
	by := map[string]*testenv.Node{}
	for _, n := range nodes {
		id := readClusterView(s.t, n).Self
		all = append(all, placement.Node{ID: id, Weight: 10<<30 + 256<<20, State: placement.Ready})
		by[id] = n
	}
	return placement.New(all, nil), by
}

// owned calls fn with each extent of an image and its owner.
func (s *scalingCluster) owned(rg *placement.Map, k storedImage, fn func(extent int, owner string, off, n int64)) {
	size := int64(len(k.data))
	for e := range s.geo.ChunkCount(size) {
		owner, _ := rg.Owner("", k.key, e)
		fn(e, owner.ID, s.geo.ChunkOffset(e), s.geo.ChunkLen(e, size))
	}
}

// part reads a range of an image, or all of it.
func (k storedImage) part(api string, off, n int64) error {
	r, err := http.NewRequest(http.MethodGet, "http://"+api+"/v2/images/"+k.id+"/file", nil)
	if err != nil {
		return err
	}
	if n < int64(len(k.data)) {
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
	}
	resp, err := nodetest.NoKeepAlive.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s: %s", resp.Status, got)
	case err != nil:
		return fmt.Errorf("after %d bytes: %w", len(got), err)
	case string(got) != string(k.data[off:off+n]):
		return fmt.Errorf("%d bytes that are not the %d at %d", len(got), n, off)
	}
	return nil
}

// clients repeatedly read the first n bytes of an image from these addresses. The test fails
// after any error. The function stop returns the number of reads.
func (k storedImage) clients(t *testing.T, each, n int, apis ...string) (stop func() int64) {
	var wg sync.WaitGroup
	var reads, failed atomic.Int64
	done := make(chan struct{})
	for _, api := range apis {
		for range each {
			wg.Go(func() {
				for {
					select {
					case <-done:
						return
					default:
					}
					if err := k.part(api, 0, int64(n)); err != nil {
						failed.Add(1)
						t.Errorf("%s: a client of %s: %v", time.Now().Format(time.StampMilli), api, err)
					}
					reads.Add(1)
				}
			})
		}
	}
	stop = sync.OnceValue(func() int64 {
		close(done)
		wg.Wait()
		t.Logf("%d downloads of %d bytes, %d failed", reads.Load(), n, failed.Load())
		return reads.Load()
	})
	t.Cleanup(func() { stop() }) // stops the clients before the nodes
	return stop
}

// waitUntilReady waits until all nodes see exactly these nodes as ready.
func waitUntilReady(t *testing.T, nodes ...*testenv.Node) {
	t.Helper()
	nodetest.WaitForCluster(t, nodes...)
	for _, n := range nodes {
		testkit.WaitUntil(t, "the former nodes are gone", func() bool { return len(readClusterView(t, n).Nodes) == len(nodes) })
	}
}

const in = `glimpse_handover_bytes_total{direction="in"}`

// A fourth node joins and drains while clients read. Only the extents with a new owner move.
// The images are removed from the store meanwhile, so all data must come from other nodes.
func TestScaleOutAndDrain(t *testing.T) {
	t.Parallel()
	s, images := newScaled(t, 120<<20+12345, 20<<20+1)
	still, busy := images[0], images[1]
	for range 3 {
		s.start()
	}
	waitUntilReady(t, s.nodes...)
	three, by := s.ringOf(s.nodes...)
	for _, k := range images {
		s.owned(three, k, func(_ int, owner string, off, n int64) { testkit.Must(t, k.part(by[owner].API, off, n)) })
	}
	s.empty()
	stop := busy.clients(t, 1, len(busy.data), s.nodes[0].API, s.nodes[1].API)

	fourth := s.start()
	waitUntilReady(t, s.nodes...)
	four, _ := s.ringOf(s.nodes...)
	self := readClusterView(t, fourth).Self
	want, extents := int64(0), 0
	for _, k := range images {
		s.owned(four, k, func(_ int, owner string, _, n int64) {
			if owner == self {
				want += n
				extents++
			}
		})
	}
	if extents == 0 {
		t.Fatal("the fourth node owns nothing: the test proves nothing")
	}
	if got := int64(nodetest.WaitForMetric(t, fourth, in, float64(want))); got != want {
		t.Errorf("%d bytes moved, and the %d extents with another owner have %d", got, extents, want)
	}
	if got := int64(nodetest.ReadMetric(t, fourth, `glimpse_peer_read_bytes_total{zone="same"}`)); got != 0 {
		t.Errorf("%d bytes more were read of others", got)
	}
	t.Logf("scaling out moved %d bytes of %d extents", want, extents)
	for _, n := range readClusterView(t, s.nodes[0]).Nodes {
		if n.Vitals == nil || n.Vitals.Disk == 0 || n.ID == self && n.Vitals.Taken != want {
			t.Errorf("node 1 knows about %s: %+v", n.Name, n.Vitals)
		}
	}
	status := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "status"}, s.nodes[0].Args()...)...)
	if strings.Count(status, "MiB") != 8 || strings.Contains(status, "?") {
		t.Errorf("cluster status:\n%s", status)
	}

	drained, rest := s.nodes[2], []*testenv.Node{s.nodes[0], s.nodes[1], fourth}
	self = readClusterView(t, drained).Self
	after, by := s.ringOf(rest...)
	before, least, most := map[string]int64{}, map[string]int64{}, map[string]int64{}
	for id, n := range by {
		before[id] = int64(nodetest.ReadMetric(t, n, in))
	}
	for _, k := range images {
		s.owned(after, k, func(e int, owner string, _, n int64) {
			// The clients of the other nodes have already read the popular image into their
			// memory. The fourth node may have second copies of it.
			if was, _ := four.Owner("", k.key, e); was.ID == self && (k.id == still.id || by[owner] == fourth) {
				most[owner] += n
				if k.id == still.id {
					least[owner] += n
				}
			}
		})
	}
	// A node rejects a request to drain another node. The error names the right machine.
	if out, err := testenv.TryRun(t, nil, testenv.Binary(t), append([]string{"cluster", "drain", "n3"}, fourth.Args()...)...); err == nil || !strings.Contains(err.Error(), drained.API) {
		t.Errorf("node 4 drains node 3: %s, %v", out, err)
	}
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "drain", "n3"}, drained.Args()...)...)
	select {
	case <-drained.Done():
	case <-time.After(testenv.Limit):
		t.Fatal("the drained node does not end")
	}
	drained.Stop() // the node must end without an error
	waitUntilReady(t, rest...)
	for id, n := range by {
		got := int64(nodetest.ReadMetric(t, n, in)) - before[id]
		t.Logf("draining moved %d bytes to %s", got, id)
		if got < least[id] || got > most[id] {
			t.Errorf("%d bytes moved to %s, whose new extents have %d to %d", got, id, least[id], most[id])
		}
	}
	if log := drained.Log(); !strings.Contains(log, "drained: all was handed over") {
		t.Errorf("the log does not say how much data was handed over: %s", log)
	}
	if stop() == 0 {
		t.Error("no client read anything: the test proves nothing")
	}
	for _, n := range rest {
		for _, k := range images {
			testkit.Must(t, k.part(n.API, 0, int64(len(k.data))))
		}
	}
}

// All nodes restart one after the other behind a load balancer, while clients read. No
// request fails, and every response is complete.
func TestRollingRestartWithoutFailedRequests(t *testing.T) {
	t.Parallel()
	s, images := newScaled(t, 24<<20+12345)
	for range 3 {
		s.start("limits.shutdown_delay=1500ms") // three health checks of the load balancer
	}
	waitUntilReady(t, s.nodes...)
	image, balancer := images[0], testenv.HAProxy(t, s.nodes...)
	stops := []func() int64{image.clients(t, 4, len(image.data), balancer), image.clients(t, 4, 1000, balancer)}
	for _, n := range s.nodes {
		sent := func() (sum float64) {
			for _, tier := range []string{"memory", "disk", "peer", "origin"} {
				sum += nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="`+tier+`"}`)
			}
			return sum
		}
		testkit.WaitUntil(t, "the node has clients", func() bool { return sent() > 0 })
		n.Stop()
		n.Start()
		waitUntilReady(t, s.nodes...)
		testkit.WaitUntil(t, "the node has clients again", func() bool { return sent() > 0 })
	}
	for _, stop := range stops {
		if stop() == 0 {
			t.Error("no client read anything: the test proves nothing")
		}
	}
}
