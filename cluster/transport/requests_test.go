package transport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// ids of the nodes with the client and the server
const (
	clientID = "node-a"
	serverID = "node-b"
)

var testGeometry = chunk.Geometry{ChunkSize: 1 << 20, ChunksPerExtent: 4}

// Every request must work with and without TLS.
func TestRequestsWorkWithAndWithoutTLS(t *testing.T) {
	t.Run("plain", (&requestTest{}).run)
	a := newAuthority(t)
	t.Run("TLS", (&requestTest{client: a.node(label, clientID), server: a.node(label, serverID)}).run)
}

// requestTest sends requests from a client to a server, with TLS if there are certificates.
type requestTest struct{ client, server *ca.Identity }

func (k *requestTest) start(t *testing.T, l transport.LocalCache) (*transport.Client, placement.Node) {
	return newClient(t, transport.ClientConfig{Identity: k.client}), listen(t, transport.ServerConfig{Local: l, Identity: k.server}).at
}

func (k *requestTest) run(t *testing.T) {
	t.Run("ranges", k.testRanges)
	t.Run("request fields", k.testRequestFields)
	t.Run("invalid requests", k.testInvalidRequests)
	t.Run("popularity", k.testPopularity)
	t.Run("errors", k.testErrors)
	t.Run("invalid pieces", k.testInvalidPieces)
	t.Run("cancellation", k.testCancellation)
	t.Run("stat and drop", k.testStatAndDrop)
	t.Run("concurrent requests", k.testConcurrentRequests)
}

// objectSize is a little more than two extents.
const objectSize = 9<<20 + 12345

func newRequest(n int64) cluster.Request {
	return cluster.Request{
		Object:   chunk.Object{Key: "p:kit", Size: n, Validator: "\"\xffv\"", Ref: "image/1"},
		Geometry: testGeometry, Owner: cluster.HomeOwner,
	}
}

// readAndCheck reads a stream to its end and compares its pieces with the object.
func readAndCheck(st chunk.Stream, b *testObject, off int64) (n int64, err error) {
	defer st.Close()
	for {
		p, err := st.Next()
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, err
		}
		if p.Off != off+n || p.Index != b.geometry.ChunkIndex(p.Off) {
			return n, fmt.Errorf("piece of chunk %d at %d, want %d", p.Index, p.Off, off+n)
		}
		if want := p.Index == 1; p.Zero != want || p.Zero && p.Data != nil {
			return n, fmt.Errorf("chunk %d: Zero is %v, with %d bytes", p.Index, p.Zero, len(p.Data))
		}
		if !p.Zero && (!bytes.Equal(p.Data, b.data[p.Off:p.Off+p.Len]) || p.Digest != b.digest(p.Index)) {
			return n, fmt.Errorf("wrong data or digest at %d", p.Off)
		}
		n += p.Len
	}
}

func (k *requestTest) testRanges(t *testing.T) {
	b := newTestObject(testGeometry, objectSize)
	peers, at := k.start(t, &fakeCache{open: b.open})
	for _, r := range [][2]int64{
		{0, 4 << 20}, {4 << 20, 4 << 20}, {8 << 20, objectSize - 8<<20}, // whole extents
		{0, 1}, {1<<20 - 1, 2}, {1<<20 + 7, 100}, {5<<20 - 70000, 140001}, {objectSize - 1, 1}, {2 << 20, 65536}, {2 << 20, 65537},
	} {
		st, err := peers.OpenRange(t.Context(), at, newRequest(objectSize), r[0], r[1])
		if err != nil {
			t.Fatal(r, err)
		}
		if n, err := readAndCheck(st, b, r[0]); err != nil || n != r[1] {
			t.Errorf("%v: %d bytes, %v", r, n, err)
		}
		if _, err := st.Next(); err == nil {
			t.Errorf("%v: a closed stream returns data", r)
		}
	}
	st, err := peers.OpenRange(t.Context(), at, newRequest(-1), 0, -1)
	testkit.Must(t, err)
	if n, err := readAndCheck(st, b, 0); err != nil || n != objectSize {
		t.Errorf("unknown size: %d bytes, %v", n, err)
	}
}

func (k *requestTest) testRequestFields(t *testing.T) {
	var got cluster.Request
	var gotOff, gotN int64
	b := newTestObject(testGeometry, objectSize)
	peers, at := k.start(t, &fakeCache{open: func(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
		got, gotOff, gotN = q, off, n
		return b.open(ctx, q, off, n)
	}})
	for _, want := range []cluster.Request{
		{Owner: cluster.ZoneOwner}, {Owner: cluster.HomeOwner}, {Owner: cluster.ZoneOwner, ResidentOnly: true, PeerAddress: "10.0.0.1:9293"}, {Owner: cluster.ZoneOwner, ResidentOnly: true, SuspectCopy: true},
	} {
		want.Object, want.Geometry = newRequest(objectSize).Object, testGeometry
		sent := want
		sent.Object.MemoryOnly, sent.Object.OriginZone, sent.Object.OriginNode = true, "z", "n" // these fields describe the client's own cache
		sent.From = "somebody else"
		st, err := peers.OpenRange(t.Context(), at, sent, 5<<20, 77)
		testkit.Must(t, err)
		if _, err := readAndCheck(st, b, 5<<20); err != nil {
			t.Fatal(err)
		}
		want.From = clientID
		if !cmp.Equal(got, want) || gotOff != 5<<20 || gotN != 77 {
			t.Errorf("%d at %d, %s", gotN, gotOff, cmp.Diff(want, got))
		}
	}
}

// The answer of an owner says whether several nodes read the extent.
func (k *requestTest) testPopularity(t *testing.T) {
	b, popular := newTestObject(testGeometry, objectSize), false
	peers, at := k.start(t, &fakeCache{open: func(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
		st, err := b.open(ctx, q, off, n)
		if popular {
			st = cluster.PopularStream{Stream: st}
		}
		return st, err
	}})
	for _, popular = range []bool{false, true, false} {
		st, err := peers.OpenRange(t.Context(), at, newRequest(objectSize), 2<<20, 100)
		testkit.Must(t, err)
		if got := cluster.IsPopular(st); got != popular {
			t.Errorf("popular is %v, the client received %v", popular, got)
		}
		if _, err := readAndCheck(st, b, 2<<20); err != nil {
			t.Error(err)
		}
	}
}

func (k *requestTest) testInvalidRequests(t *testing.T) {
	peers, at := k.start(t, &fakeCache{open: func(context.Context, cluster.Request, int64, int64) (chunk.Stream, error) {
		t.Error("the server accepted an invalid request")
		return nil, chunk.ErrNotFound
	}})
	for name, c := range map[string]struct {
		change func(*cluster.Request)
		off, n int64
		want   error
	}{
		"geometry":     {func(q *cluster.Request) { q.Geometry.ChunkSize *= 2 }, 0, 1, chunk.ErrUnavailable},
		"level":        {func(q *cluster.Request) { q.Owner = 9 }, 0, 1, cluster.ErrUnreachable},
		"two extents":  {func(*cluster.Request) {}, 4<<20 - 1, 2, cluster.ErrUnreachable},
		"no bytes":     {func(*cluster.Request) {}, 0, 0, cluster.ErrUnreachable},
		"below":        {func(*cluster.Request) {}, -1, 1, cluster.ErrUnreachable},
		"open end":     {func(*cluster.Request) {}, 0, -1, cluster.ErrUnreachable},
		"past the end": {func(*cluster.Request) {}, objectSize - 1, 2, chunk.ErrRange},
		"an upload":    {func(q *cluster.Request) { q.Object.Key = "u:1" }, 0, 1, cluster.ErrUnreachable},
		"no key":       {func(q *cluster.Request) { q.Object.Key = "" }, 0, 1, cluster.ErrUnreachable},
		"long address": {func(q *cluster.Request) { q.PeerAddress = strings.Repeat("a", 300) }, 0, 1, cluster.ErrUnreachable},
		"long text":    {func(q *cluster.Request) { q.Object.Ref = strings.Repeat("r", 3000) }, 0, 1, cluster.ErrUnreachable},
	} {
		q := newRequest(objectSize)
		c.change(&q)
		if st, err := peers.OpenRange(t.Context(), at, q, c.off, c.n); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, %v", name, st, err)
		}
	}
}

func errorKinds() map[string]error {
	return map[string]error{
		"cannot": cluster.ErrUnresolved, "not resident": cluster.ErrNotResident, "changed": chunk.ErrChanged, "not found": chunk.ErrNotFound,
		"corrupt": chunk.ErrCorrupt, "mended": chunk.ErrCorrected, "range": chunk.ErrRange, "unavailable": chunk.ErrUnavailable, "other": &cluster.OtherOwnerError{NodeID: "node-c"},
	}
}

// isSameKind compares the kinds of two errors. An error from a server must not look like a
// missing connection, and must not contain the server's error text.
func isSameKind(err, want error) bool {
	var got, other *cluster.OtherOwnerError
	if errors.As(want, &other) {
		return errors.As(err, &got) && got.NodeID == other.NodeID
	}
	return errors.Is(err, want) && !errors.Is(err, cluster.ErrUnreachable) && !strings.Contains(err.Error(), "secret")
}

func withSecret(err error) error { return fmt.Errorf("swift://user:secret@host/: %w", err) }

func (k *requestTest) testErrors(t *testing.T) {
	b := newTestObject(testGeometry, objectSize)
	var first, later error
	peers, at := k.start(t, &fakeCache{
		open: func(ctx context.Context, _ cluster.Request, off, n int64) (chunk.Stream, error) {
			if first != nil {
				return nil, withSecret(first)
			}
			return newScriptedStream(ctx, b.steps(off, n)[0], streamStep{err: withSecret(later)}), nil
		},
		stat: func(context.Context, chunk.Object) (chunk.Object, error) { return chunk.Object{}, withSecret(first) },
		drop: func(context.Context, string, bool) error { return withSecret(first) },
	})
	all := errorKinds()
	all["unreachable third node"] = cluster.ErrUnreachable
	all["io.EOF"] = io.EOF
	for name, want := range all {
		first, later = want, nil
		received := want
		if errors.Is(want, cluster.ErrUnreachable) || errors.Is(want, io.EOF) {
			received = chunk.ErrUnavailable // the server is reachable
		}
		ofRange := received
		if errors.Is(want, cluster.ErrUnreachable) {
			ofRange = cluster.ErrUnresolved // the client may reach the third node
		}
		if _, err := peers.OpenRange(t.Context(), at, newRequest(objectSize), 0, 1<<20); !isSameKind(err, ofRange) {
			t.Errorf("%s from OpenRange: %v", name, err)
		}
		if _, err := peers.Stat(t.Context(), at, newRequest(-1).Object); !isSameKind(err, received) {
			t.Errorf("%s from Stat: %v", name, err)
		}
		if err := peers.Drop(t.Context(), at, "image", false); !isSameKind(err, received) {
			t.Errorf("%s from Drop: %v", name, err)
		}
		if errors.Is(want, io.EOF) {
			continue // within a stream it is the normal end
		}
		first, later = nil, want
		st, err := peers.OpenRange(t.Context(), at, newRequest(objectSize), 0, 1<<20)
		testkit.Must(t, err)
		if n, err := readAndCheck(st, b, 0); n != b.pieceSize || !isSameKind(err, ofRange) {
			t.Errorf("%s within the stream: after %d bytes %v", name, n, err)
		}
	}
}

// The client must reject invalid pieces from the server's cache.
func (k *requestTest) testInvalidPieces(t *testing.T) {
	b := newTestObject(testGeometry, objectSize)
	piece := func(off, n int64) streamStep { return b.steps(off, n)[0] }
	var steps []streamStep
	peers, at := k.start(t, &fakeCache{open: func(ctx context.Context, _ cluster.Request, _, _ int64) (chunk.Stream, error) {
		return newScriptedStream(ctx, steps...), nil
	}})
	wrong := piece(3<<20, 10)
	wrong.piece.Index = 2
	for name, s := range map[string][]streamStep{
		"too little":    {piece(3<<20, 10)},
		"nothing":       {},
		"too much":      {piece(3<<20, 70)},
		"a zero mark":   {{piece: chunk.Piece{Index: 3, Off: 3 << 20, Zero: true, Len: 1 << 20}}},
		"other bytes":   {piece(3<<20+10, 20)},
		"again":         {piece(3<<20, 10), piece(3<<20, 10)},
		"another chunk": {wrong},
	} {
		steps = s
		st, err := peers.OpenRange(t.Context(), at, newRequest(objectSize), 3<<20, 20)
		if err != nil {
			t.Fatal(name, err)
		}
		if n, err := readAndCheck(st, b, 3<<20); !errors.Is(err, cluster.ErrUnreachable) || n > 10 {
			t.Errorf("%s: %d bytes, %v", name, n, err)
		}
		// A valid answer resets the count of failures.
		steps = b.steps(3<<20, 20)
		if st, err = peers.OpenRange(t.Context(), at, newRequest(objectSize), 3<<20, 20); err != nil {
			t.Fatal(name, err)
		}
		if _, err := readAndCheck(st, b, 3<<20); err != nil {
			t.Fatal(name, err)
		}
	}
}

func (k *requestTest) testCancellation(t *testing.T) {
	b := newTestObject(testGeometry, objectSize)
	never := make(chan struct{})
	ended := make(chan struct{}, 1)
	opening := make(chan struct{}, 1)
	atOpen := false
	peers, at := k.start(t, &fakeCache{open: func(ctx context.Context, _ cluster.Request, off, n int64) (chunk.Stream, error) {
		if atOpen {
			opening <- struct{}{}
			<-ctx.Done()
			ended <- struct{}{}
			return nil, ctx.Err()
		}
		context.AfterFunc(ctx, func() { ended <- struct{}{} })
		steps := b.steps(off, n)
		steps[1].wait = never
		return newScriptedStream(ctx, steps...), nil
	}})
	open := func(t *testing.T, ctx context.Context) chunk.Stream {
		st, err := peers.OpenRange(ctx, at, newRequest(objectSize), 2<<20, 1<<20)
		testkit.Must(t, err)
		for range int(b.pieceSize / (64 << 10)) { // the first piece may arrive in several parts
			p, err := st.Next()
			testkit.Must(t, err)
			if p.Off+p.Len == 2<<20+b.pieceSize {
				break
			}
		}
		return st
	}
	t.Run("by the context", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		st := open(t, ctx)
		defer st.Close()
		go cancel()
		if _, err := st.Next(); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		<-ended
	})
	t.Run("by Close", func(t *testing.T) {
		st := open(t, t.Context())
		go st.Close()
		if _, err := st.Next(); err == nil || errors.Is(err, io.EOF) || errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("%v", err)
		}
		if err := st.Close(); err != nil {
			t.Error(err)
		}
		<-ended
	})
	t.Run("before it is open", func(t *testing.T) {
		atOpen = true
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			<-opening
			cancel()
		}()
		if _, err := peers.OpenRange(ctx, at, newRequest(objectSize), 0, 10); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		<-ended
	})
}

func (k *requestTest) testStatAndDrop(t *testing.T) {
	dropped, uploaded := "", false
	var asked chunk.Object
	peers, at := k.start(t, &fakeCache{
		stat: func(_ context.Context, o chunk.Object) (chunk.Object, error) {
			asked = o
			o.Size, o.Validator = 77, "\x00\xff"
			return o, nil
		},
		drop: func(_ context.Context, id string, announced bool) error {
			dropped, uploaded = id, announced
			return nil
		},
	})
	o := chunk.Object{Size: -1, Ref: "image/2", MemoryOnly: true, OriginZone: "z", OriginNode: "n"}
	got, err := peers.Stat(t.Context(), at, o)
	want := chunk.Object{Size: 77, Validator: "\x00\xff", Ref: "image/2", MemoryOnly: true, OriginZone: "z", OriginNode: "n"}
	if err != nil || got != want || asked != (chunk.Object{Size: -1, Ref: "image/2"}) {
		t.Errorf("%+v of %+v, %v", got, asked, err)
	}
	if err := peers.Drop(t.Context(), at, "an-image", true); err != nil || dropped != "an-image" || !uploaded {
		t.Errorf("dropped %q, uploaded %v, %v", dropped, uploaded, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := peers.Drop(ctx, at, "an-image", false); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled request: %v", err)
	}
}

func (k *requestTest) testConcurrentRequests(t *testing.T) {
	b := newTestObject(testGeometry, objectSize)
	peers, at := k.start(t, &fakeCache{open: b.open})
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			off := int64(i%3) * 4 << 20
			n := min(4<<20, objectSize-off)
			q := newRequest(objectSize)
			q.Owner = cluster.OwnerKind(1 + i%2)
			st, err := peers.OpenRange(t.Context(), at, q, off, n)
			if err != nil {
				t.Error(err)
				return
			}
			if i%5 == 0 { // some clients close the stream early
				_, _ = st.Next()
				st.Close()
				return
			}
			if got, err := readAndCheck(st, b, off); err != nil || got != n {
				t.Errorf("%d of %d bytes, %v", got, n, err)
			}
		})
	}
	wg.Wait()
}
