package transport_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/clustertest"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"

	"github.com/google/go-cmp/cmp"
)

// fakeInventory implements transport.Inventory by functions.
type fakeInventory struct {
	listObjects func(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error)
	takeOver    func(ctx context.Context, from string) (cluster.TransferStats, error)
}

func (h *fakeInventory) ListObjects(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return h.listObjects(ctx, q)
}

func (h *fakeInventory) ListPopular(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	page, err := h.listObjects(ctx, q)
	page.Next.Index++
	return page, err
}

func (h *fakeInventory) TakeOver(ctx context.Context, from string) (cluster.TransferStats, error) {
	return h.takeOver(ctx, from)
}

// startInventory returns a client and a server with the inventory h. If h is nil, the server
// does not know these requests.
func startInventory(t *testing.T, h transport.Inventory) (*transport.Client, placement.Node) {
	local := &fakeCache{drop: func(context.Context, string, bool) error { return nil }}
	return newClient(t, transport.ClientConfig{}), listen(t, transport.ServerConfig{Local: local, Inventory: h}).at
}

func newInventoryRequest() cluster.InventoryRequest {
	return cluster.InventoryRequest{From: clientID, Geometry: testGeometry, Owner: cluster.HomeOwner, After: cluster.Cursor{Key: "p:\xff", Index: 7}}
}

func cachedObject(key chunk.Key, runs ...cluster.ChunkRun) cluster.CachedObject {
	return cluster.CachedObject{Object: chunk.Object{Key: key, Size: objectSize, Validator: "\"\x00\xff", Ref: "image/1"}, Runs: runs}
}

func TestInventoryIsTransferred(t *testing.T) {
	var asked cluster.InventoryRequest
	want := cluster.InventoryPage{
		Objects: []cluster.CachedObject{cachedObject("q:1", cluster.ChunkRun{First: 0, Count: 1}, cluster.ChunkRun{First: 3, Count: 7}), cachedObject("q:2", cluster.ChunkRun{First: 9, Count: 1})},
		Next:    cluster.Cursor{Key: "q:3\xfe", Index: 2},
	}
	h := &fakeInventory{listObjects: func(_ context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
		asked = q
		page := want
		page.Next.Index = 2
		return page, nil
	}}
	plane, at := startInventory(t, h)
	got, err := plane.ListObjects(t.Context(), at, newInventoryRequest())
	if err != nil || !cmp.Equal(got, want) || asked != newInventoryRequest() {
		t.Errorf("%v of %+v: %s", err, asked, cmp.Diff(want, got))
	}
	want.Next.Index++
	asked = cluster.InventoryRequest{}
	if got, err := plane.ListPopular(t.Context(), at, newInventoryRequest()); err != nil || !cmp.Equal(got, want) || asked != newInventoryRequest() {
		t.Errorf("popular extents: %v of %+v: %s", err, asked, cmp.Diff(want, got))
	}
	for name, want := range errorKinds() {
		h.listObjects = func(context.Context, cluster.InventoryRequest) (cluster.InventoryPage, error) {
			return cluster.InventoryPage{}, withSecret(want)
		}
		if _, err := plane.ListObjects(t.Context(), at, newInventoryRequest()); !isSameKind(err, want) || errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, change := range map[string]func(*cluster.InventoryRequest){
		"level":    func(q *cluster.InventoryRequest) { q.Owner = 0 },
		"geometry": func(q *cluster.InventoryRequest) { q.Geometry.ChunksPerExtent++ },
		"cursor":   func(q *cluster.InventoryRequest) { q.After.Index = -1 },
	} {
		q := newInventoryRequest()
		change(&q)
		if _, err := plane.ListObjects(t.Context(), at, q); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("invalid %s: %v", name, err)
		}
	}
}

func TestFieldsOfLaterVersionAreIgnored(t *testing.T) {
	const object = `{"later": {"": 1}, "key": "cTox", "size": 5}`
	want := chunk.Object{Key: "q:1", Size: 5}
	if o, err := transport.DecodeObject([]byte(object)); err != nil || o != want {
		t.Errorf("object: %+v, %v", o, err)
	}
	if m, err := transport.DecodeMessage([]byte(`{"later": [""], "object": ` + object + `}`)); err != nil || m.Object != want {
		t.Errorf("message: %+v, %v", m, err)
	}
	page := `{"later": true, "holdings": [{"later": 1, "runs": [[0, 1]], "object": ` + object + `}]}`
	if p, err := transport.DecodePage([]byte(page), newInventoryRequest()); err != nil || len(p.Objects) != 1 || p.Objects[0].Object != want {
		t.Errorf("page: %+v, %v", p, err)
	}
	if s, err := transport.DecodeTransferStats([]byte(`{"later": 1, "Bytes": 5}`)); err != nil || s.Bytes != 5 {
		t.Errorf("statistics: %+v, %v", s, err)
	}
}

func TestReportAnswersQuestion(t *testing.T) {
	report := func(_ context.Context, question []byte) ([]byte, error) {
		return append([]byte("about "), question...), nil
	}
	s, client := listen(t, transport.ServerConfig{Local: &fakeCache{}}), newClient(t, transport.ClientConfig{})
	s.Handle(transport.CallReport, report)
	for _, question := range []string{"", `{"a":1}`} {
		b, err := client.Ask(t.Context(), s.at, transport.CallReport, []byte(question))
		if err != nil || string(b) != "about "+question {
			t.Errorf("%q, %v", b, err)
		}
	}
}

func TestInvalidPagesAreRejected(t *testing.T) {
	run := func(first, count int) cluster.ChunkRun { return cluster.ChunkRun{First: first, Count: count} }
	one := func(h cluster.CachedObject) cluster.InventoryPage {
		return cluster.InventoryPage{Objects: []cluster.CachedObject{h}}
	}
	bad := map[string]cluster.InventoryPage{
		"beyond the end":       one(cachedObject("q:1", run(9, 2))),
		"far beyond the end":   one(cachedObject("q:1", run(1, int(^uint(0)>>1)))),
		"before the start":     one(cachedObject("q:1", run(-1, 2))),
		"no chunks":            one(cachedObject("q:1", run(1, 0))),
		"runs out of order":    one(cachedObject("q:1", run(5, 1), run(1, 1))),
		"overlapping runs":     one(cachedObject("q:1", run(1, 2), run(2, 1))),
		"an upload":            one(cachedObject("u:1", run(0, 1))),
		"no key":               one(cachedObject("", run(0, 1))),
		"objects out of order": {Objects: []cluster.CachedObject{cachedObject("q:2", run(0, 1)), cachedObject("q:1", run(0, 1))}},
		"cursor goes back":     {Next: cluster.Cursor{Key: "p:", Index: 0}},
		"same cursor":          {Next: newInventoryRequest().After},
		"negative cursor":      {Next: cluster.Cursor{Key: "q:", Index: -1}},
	}
	h := &fakeInventory{}
	plane, at := startInventory(t, h)
	for name, page := range bad {
		h.listObjects = func(context.Context, cluster.InventoryRequest) (cluster.InventoryPage, error) { return page, nil }
		if got, err := plane.ListObjects(t.Context(), at, newInventoryRequest()); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestTakeOverRequestReturnsResult(t *testing.T) {
	want := cluster.TransferStats{Chunks: 3, Bytes: 1 << 40, Remaining: 2}
	from := ""
	h := &fakeInventory{takeOver: func(_ context.Context, id string) (cluster.TransferStats, error) { from = id; return want, nil }}
	plane, at := startInventory(t, h)
	if got, err := plane.RequestTakeOver(t.Context(), at); err != nil || got != want || from != clientID {
		t.Errorf("%+v for %s, %v", got, from, err)
	}
	h.takeOver = func(context.Context, string) (cluster.TransferStats, error) {
		return want, withSecret(chunk.ErrUnavailable)
	}
	if got, err := plane.RequestTakeOver(t.Context(), at); !errors.Is(err, chunk.ErrUnavailable) {
		t.Errorf("%+v, %v", got, err)
	}
	// The work ends when the client cancels the request.
	began, ended := make(chan struct{}), make(chan struct{})
	h.takeOver = func(ctx context.Context, _ string) (cluster.TransferStats, error) {
		defer close(ended)
		close(began)
		<-ctx.Done()
		return cluster.TransferStats{}, ctx.Err()
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-began
		cancel()
	}()
	if _, err := plane.RequestTakeOver(ctx, at); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	<-ended
}

// A node rejects the requests that it does not know, but does not count as failed.
func TestUnknownRequestsAreNoFailures(t *testing.T) {
	plane, at := startInventory(t, nil)
	for range 5 { // more often than the client tolerates failures
		_, list := plane.ListObjects(t.Context(), at, newInventoryRequest())
		_, take := plane.RequestTakeOver(t.Context(), at)
		_, report := plane.Ask(t.Context(), at, transport.CallReport, nil)
		for _, err := range []error{list, take, report} {
			if !errors.Is(err, cluster.ErrUnsupported) || !errors.Is(err, cluster.ErrUnreachable) {
				t.Fatal(err)
			}
		}
	}
	if err := plane.Drop(t.Context(), at, "an-image", false); err != nil {
		t.Errorf("the node counts as failed: %v", err)
	}
}

// A node may copy extents for hours. Its heartbeats must keep the request alive.
func TestTakeOverOutlastsStallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := clustertest.NewNetwork(testGeometry)
		defer network.Close()
		network.Serve(serverID, &fakeCache{}, &fakeInventory{takeOver: func(ctx context.Context, _ string) (cluster.TransferStats, error) {
			return cluster.TransferStats{Chunks: 1}, pause.For(ctx, time.Hour)
		}})
		if a, err := network.Client(clientID).RequestTakeOver(t.Context(), placement.Node{ID: serverID, Peer: serverID}); err != nil || a.Chunks != 1 {
			t.Errorf("%+v, %v", a, err)
		}
	})
}
