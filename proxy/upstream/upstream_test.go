package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/identity"
)

func TestFileLeavesUpstreamOnceForAllNodes(t *testing.T) {
	g := newGlance(t, 3<<20+5)
	nodes, _ := newTestCluster(t, g, "n1", "n2", "n3")
	var clients sync.WaitGroup
	for i := range 24 {
		clients.Go(func() {
			got, err := nodes[i%3].read(fmt.Sprint("good", i), 0, -1)
			if err != nil || got != g.data {
				t.Errorf("client %d: %d bytes, %v", i, len(got), err)
			}
		})
	}
	clients.Wait()
	if got, err := nodes[0].read("good", 2<<20, 100); err != nil || got != g.data[2<<20:2<<20+100] {
		t.Errorf("a range: %d bytes, %v", len(got), err)
	}
	if sent := g.sent.Load(); sent != int64(len(g.data)) {
		t.Errorf("%d bytes have left the upstream service, not %d", sent, len(g.data))
	}
	if small := g.small.Load(); small > 6 {
		t.Errorf("%d small requests for 25 downloads of one user through 3 nodes", small)
	}
}

// Hosts need no blocks of these chunks.
func TestDigestsShowZeros(t *testing.T) {
	n := newTestNode(t, newGlance(t, 1<<20), "n1", nil)
	f, ok, err := n.file("good")
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	s, err := f.Segment(t.Context(), 0)
	testkit.Must(t, err)
	for i := range s.ChunkCount() {
		if _, zero, known := s.Digest(i); !known || zero != (i == 2) {
			t.Errorf("chunk %d: zero %v, known %v", i, zero, known)
		}
	}
	if _, err := f.Segment(t.Context(), 1); !errors.Is(err, chunk.ErrRange) {
		t.Error(err)
	}
}

func TestDownloadNeedsPermissionOfUpstream(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := n.file("bad"); ok || err != nil {
		t.Errorf("a user without permission: %v %v", ok, err)
	}
	// A change through this node counts at once.
	resp, err := n.Forwarder.Forward(t.Context(), Request{Method: "POST", Target: "/v2/images/" + imageID + "/actions/deactivate", Header: http.Header{"X-Auth-Token": {"good"}}})
	testkit.Must(t, err)
	resp.Body.Close()
	deactivated, active := "deactivated", "active"
	g.status.Store(&deactivated)
	if _, ok, err := n.file("good"); ok || err != nil {
		t.Errorf("an image that was deactivated through this node: %v %v", ok, err)
	}
	g.status.Store(&active)
	// A permission ends after MaxStaleness.
	if _, ok, err := n.file("good"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	n.cfg.MaxStaleness = 0
	g.status.Store(&deactivated)
	if _, ok, err := n.file("good"); ok || err != nil {
		t.Errorf("a deactivated image: %v %v", ok, err)
	}
	g.away.Store(true)
	if _, ok, _ := n.file("good"); ok {
		t.Error("a refused user gets the image during an outage")
	}
}

func TestImagesInUseSurviveOutageOfUpstream(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.cfg.MaxStaleness = 0
	g.away.Store(true)
	if got, err := n.read("good7", 0, -1); err != nil || got != g.data {
		t.Errorf("another token of the same user: %d bytes, %v", len(got), err)
	}
	if _, ok, _ := n.file("good-other-user"); ok {
		t.Error("a user without an earlier permission gets the image")
	}
	waitForOutage(n)
	n.cfg.OutageGrace = 0
	if _, ok, _ := n.file("good"); ok {
		t.Error("the image is available after the grace period")
	}
	g.away.Store(false)
	waitUntilReachable(n)
}

func TestWrongContentIsNeverServedToTheEnd(t *testing.T) {
	g := newGlance(t, 2<<20)
	nodes, _ := newTestCluster(t, g, "n1", "n2")
	g.damage.Store(true)
	for range 2 {
		for _, n := range nodes {
			if got, err := n.read("good", 0, -1); err == nil {
				t.Errorf("a damaged file was served: %d bytes", len(got))
			}
		}
	}
	if sent := g.sent.Load(); sent != int64(len(g.data)) {
		t.Errorf("%d bytes have left the upstream service for 4 attempts", sent)
	}
	g.damage.Store(false)
	for _, n := range nodes {
		n.forgetFailure()
	}
	for _, n := range nodes {
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("after the repair: %d bytes, %v", len(got), err)
		}
	}
}

// A Glimpse holds back the end of a wrong file, so the node can't find the wrong hash itself.
func TestRefusedRestDropsStartOfFile(t *testing.T) {
	g := newGlance(t, 2<<20)
	n := newTestNode(t, g, "n1", nil)
	g.damage.Store(true)
	g.noRest.Store(true)
	g.cutAt.Store(3 << 19)
	if _, err := n.read("good", 0, -1); err == nil {
		t.Fatal("a damaged file was served")
	}
	n.forgetFailure()
	g.damage.Store(false) // another copy
	if n.Downloads.newFile(record{ID: imageID}).Rejected().IsZero() {
		t.Error("clients with wrong bytes may continue")
	}
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("from the start: %d bytes, %v", len(got), err)
	}
}

// forgetFailure lets the node read a wrong file again at once. A client can get its error before all nodes have dropped
// the data, and the copy fails only after that.
func (n *node) forgetFailure() {
	c := n.Copies.newest(imageID)
	if c == nil {
		return
	}
	testkit.WaitUntil(n.t, "the copy has ended", func() (hasEnded bool) {
		c.update(func() { hasEnded, c.failed = c.err != nil || c.digests != nil, time.Time{} })
		return hasEnded
	})
}

// A node was away when the others dropped the data of a failed transfer.
func TestWrongChunksOfEarlierTransferAreFound(t *testing.T) {
	g := newGlance(t, 2<<20)
	nodes, all := newTestCluster(t, g, "n1", "n2")
	if _, err := nodes[0].read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	correct := g.data
	wrong := []byte(correct)
	wrong[1<<20] ^= 1
	other := newGlance(t, 2<<20)
	other.data, other.hash = string(wrong), g.hash
	n := nodes[1]
	if _, ok, err := n.file("good"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	all.Delete("n1")
	o := record{ID: imageID, Size: int64(len(correct)), HashAlgo: "sha512", Hash: g.hash}.object(dataPart, geometry)
	d := n.cache.NewLevel("test", sourceOf(wrong))
	if err := d.FetchFrom(t.Context(), o, 16, nil); err != nil {
		t.Fatal(err)
	}
	all.Store("n1", nodes[0])
	if got, err := n.read("good", 0, -1); err == nil {
		t.Errorf("%d bytes with a wrong chunk were served; correct: %v", len(got), got == correct)
	}
	if got, err := n.read("good", 0, -1); err != nil || got != correct {
		t.Errorf("after the wrong chunk was dropped: %d bytes, %v", len(got), err)
	}
}

// sourceOf is a source of wrong data.
type sourceOf []byte

func (s sourceOf) OpenRange(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	return &oneChunk{chunk.Piece{Index: geometry.ChunkIndex(off), Off: off, Len: n, Data: s[off : off+n]}}, nil
}

type oneChunk struct{ p chunk.Piece }

func (c *oneChunk) Next() (chunk.Piece, error) {
	p := c.p
	c.p = chunk.Piece{}
	if p.Len == 0 {
		return p, io.EOF
	}
	return p, nil
}
func (*oneChunk) Close() error { return nil }

func TestTransferContinuesAfterBrokenConnection(t *testing.T) {
	for _, ranges := range []bool{true, false} {
		g := newGlance(t, 2<<20)
		g.ranges.Store(ranges)
		g.cutAt.Store(1 << 20)
		n := newTestNode(t, g, "n1", nil)
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("ranges %v: %d bytes, %v", ranges, len(got), err)
		}
		if sent := g.sent.Load(); ranges && sent > int64(len(g.data))+512<<10 {
			t.Errorf("%d bytes have left the upstream service", sent)
		}
	}
}

func TestAnotherNodeReadsAfterReaderFails(t *testing.T) {
	g := newGlance(t, 4<<20)
	gate := make(chan struct{})
	g.gate.Store(&gate)
	nodes, all := newTestCluster(t, g, "n1", "n2", "n3")
	for _, n := range nodes {
		if _, ok, err := n.file("good"); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	reader, err := nodes[0].Readers.chooseReader(t.Context(), question{Image: imageID})
	testkit.Must(t, err)
	var clients sync.WaitGroup
	for _, n := range nodes {
		if n.id != reader {
			clients.Go(func() {
				if got, err := n.read("good", 0, -1); err != nil || got != g.data {
					t.Errorf("node %s: %d bytes, %v", n.id, len(got), err)
				}
			})
		}
	}
	// All clients wait for the second half of the file.
	o := record{ID: imageID, Size: int64(len(g.data)), HashAlgo: "sha512", Hash: g.hash}.object(dataPart, geometry)
	for _, n := range nodes {
		testkit.WaitUntil(t, "the node has the chunk", func() bool {
			return n.id == reader || n.cache.IsResident(o, geometry.ChunkIndex(2<<20)-1)
		})
	}
	all.Delete(reader)
	close(gate)
	clients.Wait()
}

// peersWithDatabase answers like a cluster whose first node already uses the database.
type peersWithDatabase struct{ testPeers }

func (peersWithDatabase) Ask(context.Context, string, []byte) ([]byte, error) {
	return nil, chunk.ErrNotFound
}

func TestCoordinatorWithDatabaseIsSkipped(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n2", peersWithDatabase{testPeers{"n2", new(sync.Map)}})
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestCredentialsAreForgotten(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	r := record{ID: imageID, Size: 1 << 20}
	n.Downloads.permissions.remember(accessKey{image: imageID}, r, time.Now(), time.Now(), sender{credentials: http.Header{"X-Auth-Token": {"good"}}, expires: time.Now().Add(50 * time.Millisecond)})
	testkit.WaitUntil(t, "the node can't read", func() bool { return n.Copies.readState(imageID, "") == cantRead })
	_, err := n.Copies.OpenCopy(t.Context(), r.object(dataPart, geometry), 0, 1)
	if !errors.Is(err, chunk.ErrUnresolved) {
		t.Error(err)
	}
}

func TestReaderRefusesOtherObjects(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	o := record{ID: imageID, Size: 1 << 20, HashAlgo: "sha512", Hash: g.hash}.object(dataPart, geometry)
	foreign, other := o, o
	foreign.Key, other.Ref = "p:other", imageID+"/other"
	c := n.Copies.newest(imageID)
	n.Copies.removeCopy(c)
	for name, o := range map[string]chunk.Object{"another key": foreign, "another part": other} {
		if _, err := n.Copies.OpenCopy(t.Context(), o, 0, 5); !errors.Is(err, chunk.ErrUnresolved) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := n.Copies.OpenCopy(t.Context(), o, 1<<20, 5); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("a range behind the end: %v", err)
	}
}

// A Glimpse adds the hash of an upload later.
func TestReaderFollowsNewRecord(t *testing.T) {
	g := newGlance(t, 1<<20)
	hash := g.hash
	g.hash = ""
	n := newTestNode(t, g, "n1", nil)
	for _, g.hash = range []string{"", hash} {
		n.cfg.MaxStaleness = 0
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("with the hash %.9q: %d bytes, %v", g.hash, len(got), err)
		}
	}
}

func TestForwardedRequestNamesNode(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	h := http.Header{"X-Auth-Token": {"good"}}
	resp, err := n.Forwarder.Forward(t.Context(), Request{Method: "GET", Target: "/v2/images/" + imageID, Header: h})
	testkit.Must(t, err)
	resp.Body.Close()
	if !n.Client.HasPassed(h.Values("Via")) || n.Client.HasPassed([]string{"1.1 other"}) {
		t.Errorf("a request that was here already is not recognized: %v", h)
	}
	if another := newTestNode(t, g, "n1", nil); another.Client.HasPassed(h.Values("Via")) {
		t.Error("a node of another cluster with the same id refuses the request")
	}
	// The requests of the node itself also name all nodes on the way.
	if c, ok := newSender(h, identity.Identity{}); !ok || !n.Client.HasPassed(c.credentials.Values("Via")) {
		t.Errorf("the way of the request is lost: %v", c.credentials)
	}
}

func TestLinksLeadToNode(t *testing.T) {
	s, err := New(Config{URL: "https://cloud.example.org/image/", Transport: &http.Transport{}})
	testkit.Must(t, err)
	defer s.Close()
	for text, want := range map[string]string{
		"https://cloud.example.org/image/v2/images/x": "http://n/v2/images/x",
		`"http://cloud.example.org/v2/"`:              `"http://n/v2/"`,
		"http://cloud.example.org.evil/v2/":           "http://cloud.example.org.evil/v2/",
		"https://cloud.example.org":                   "http://n",
	} {
		if got := string(s.Client.ReplaceLinks([]byte(text), "http://n")); got != want {
			t.Errorf("%s becomes %s", text, got)
		}
	}
	// The Glance does not know that its own load balancer has TLS.
	got := string(s.Client.ReplaceLinks([]byte("http://cloud.example.org/v2/"), "https://n"))
	if got != "https://n/v2/" {
		t.Errorf("a node with TLS: %s", got)
	}
	// A load balancer in front of the node has TLS, and the Glance trusts its X-Forwarded-Proto.
	behind, err := New(Config{URL: "http://10.0.0.11:9292", Transport: &http.Transport{}})
	testkit.Must(t, err)
	defer behind.Close()
	got = string(behind.Client.ReplaceLinks([]byte("https://10.0.0.11:9292/v2/"), "http://n"))
	if got != "https://n/v2/" {
		t.Errorf("behind TLS: %s", got)
	}
}

func TestRecordsAreSharedUntilTheyChange(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	target := "/v2/images/" + imageID
	get := func(token string) (*Response, error) {
		r, ok, err := n.Responses.Read(t.Context(), Request{Target: target, Header: http.Header{"X-Auth-Token": {token}}}, identity.Identity{UserID: strings.TrimRight(token, "0123456789")})
		if !ok && err == nil {
			err = errors.New("not shared")
		}
		return r, err
	}
	var clients sync.WaitGroup
	for i := range 50 {
		clients.Go(func() {
			if r, err := get(fmt.Sprint("good", i)); err != nil || r.Code != 200 {
				t.Error(r, err)
			}
		})
	}
	clients.Wait()
	if r, ok, err := n.Responses.Read(t.Context(), Request{Target: target, Header: http.Header{"X-Auth-Token": {"good"}, "If-None-Match": {"x"}}}, identity.Identity{UserID: "good"}); ok || err != nil {
		t.Errorf("a conditional request gets a shared response: %v %v", r, err)
	}
	if small := g.small.Load(); small != 1 {
		t.Errorf("%d requests for the record instead of one", small)
	}
	if r, err := get("bad"); err != nil || r.Code != 404 {
		t.Errorf("another user gets the record: %v %v", r, err)
	}
	before := g.small.Load()
	resp, err := n.Forwarder.Forward(t.Context(), Request{Method: "DELETE", Target: target + "/tags/x", Header: http.Header{"X-Auth-Token": {"good"}}})
	testkit.Must(t, err)
	resp.Body.Close()
	if _, err := get("good"); err != nil || g.small.Load() != before+2 {
		t.Errorf("after a change: %d requests, %v", g.small.Load()-before, err)
	}
	n.cfg.MaxStaleness = 0
	g.away.Store(true)
	if r, err := get("good"); err != nil || r.Code != 200 {
		t.Errorf("during an outage: %v %v", r, err)
	}
	// A record that has changed since does not come back.
	g.away.Store(false)
	waitUntilReachable(n)
	deactivated := "deactivated"
	g.status.Store(&deactivated)
	if r, err := get("good"); err != nil || r.Code != 200 {
		t.Errorf("a deactivated image: %v %v", r, err)
	}
	g.away.Store(true)
	if r, err := get("good"); err == nil && r.Code == 200 {
		t.Errorf("during an outage, an image is active again: %s", r.Body)
	}
}

func waitForOutage(n *node) {
	testkit.WaitUntil(n.t, "the outage is reported", func() bool {
		ok, since := n.Client.Reachable()
		return !ok && !since.IsZero()
	})
}

func waitUntilReachable(n *node) {
	testkit.WaitUntil(n.t, "the service is reachable", func() bool {
		ok, _ := n.Client.Reachable()
		return ok
	})
}

// hugeImage is a cache that knows all digests of an image of zeros.
type hugeImage struct{ Cache }

func (hugeImage) Open(_ context.Context, _ chunk.Object, _, n int64) (chunk.Body, error) {
	return zeroBody{io.LimitReader(zeros{}, n)}, nil
}

func (hugeImage) Digests(_ chunk.Key, count int) iter.Seq2[int, chunk.Segment] {
	all := make(chunk.Segment, chunk.SegmentChunks*len(chunk.Digest{}))
	return func(yield func(int, chunk.Segment) bool) {
		for i := 0; i*chunk.SegmentChunks < count && yield(i, all); i++ {
		}
	}
}

type zeroBody struct{ io.Reader }

func (b zeroBody) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, b.Reader) }
func (zeroBody) Close() error                         { return nil }

// All clients of an image can reach its end at the same time.
func TestCheckOfLargeImageNeedsLittleMemory(t *testing.T) {
	d := &Downloads{
		cfg: &settings{Geometry: geometry}, cached: &CachedData{cache: hugeImage{}}, images: newImageTable(),
	}
	f := File{downloads: d, record: record{ID: imageID, Size: 1 << 20 * geometry.ChunkSize}} // its digests have 32 MB
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	testkit.Must(t, f.check(t.Context(), time.Now()))
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
		t.Errorf("the check has allocated %d bytes", n)
	}
}
