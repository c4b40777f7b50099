package transport_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const label = "test"

// authority is one CA for a test.
type authority struct {
	t    testing.TB
	pair ca.KeyPair
	*ca.Authority
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	p, err := ca.CreateAuthority(label, time.Now(), time.Hour)
	testkit.Must(t, err)
	a, err := ca.LoadAuthority(p)
	testkit.Must(t, err)
	return &authority{t, p, a}
}

func (a *authority) node(label, id string) *ca.Identity {
	a.t.Helper()
	p, err := a.Issue(label, id, time.Now(), time.Hour)
	testkit.Must(a.t, err)
	dir := a.t.TempDir()
	c := ca.Config{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), Label: label, Node: id}
	for name, b := range map[string][]byte{c.CA: a.pair.Cert, c.Cert: p.Cert, c.Key: p.Key} {
		testkit.Must(a.t, os.WriteFile(name, b, 0o600))
	}
	i, err := ca.OpenIdentity(c)
	testkit.Must(a.t, err)
	return i
}

// server is a listening node.
type server struct {
	*transport.Server
	at  placement.Node
	log *testkit.Log
}

func listen(t testing.TB, c transport.ServerConfig) *server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	log := &testkit.Log{}
	if c.Node == "" {
		c.Node = serverID
	}
	if c.Geometry == (chunk.Geometry{}) {
		c.Geometry = testGeometry
	}
	c.Log = slog.New(slog.NewTextHandler(log, nil))
	s := &server{transport.NewServer(c), placement.Node{ID: c.Node, Peer: l.Addr().String()}, log}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // do not wait for running requests
		_ = s.Shutdown(ctx)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s
}

func newClient(t testing.TB, c transport.ClientConfig) *transport.Client {
	if c.Self == "" {
		c.Self = clientID
	}
	// A machine under load must not look like a silent peer.
	if c.StallTimeout == 0 {
		c.StallTimeout = testkit.WaitLimit
	}
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = testkit.WaitLimit
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	p := transport.NewClient(c)
	t.Cleanup(p.Close)
	return p
}

func newRangeRequest() cluster.Request {
	return cluster.Request{Object: chunk.Object{Key: "p:1", Size: 8 << 20}, Geometry: testGeometry, Owner: cluster.HomeOwner}
}

// A waiting peer counts as working, before and after its range is open.
func TestWaitingPeerDoesNotTimeOut(t *testing.T) {
	b := newTestObject(testGeometry, 8<<20)
	open, resume := make(chan struct{}), make(chan struct{})
	s := listen(t, transport.ServerConfig{Heartbeat: time.Millisecond, Local: &fakeCache{
		open: func(ctx context.Context, _ cluster.Request, off, n int64) (chunk.Stream, error) {
			<-open
			steps := b.steps(off, n)
			steps[1].wait = resume
			return newScriptedStream(ctx, steps...), nil
		},
		drop: func(context.Context, string, bool) error {
			<-open
			return nil
		},
	}})
	p := newClient(t, transport.ClientConfig{StallTimeout: 5 * time.Second})
	go func() {
		testkit.WaitUntil(t, "waiting frames before it is open", func() bool { return p.Stats().Waits >= 3 })
		close(open)
		n := p.Stats().Waits
		testkit.WaitUntil(t, "waiting frames within it", func() bool { return p.Stats().Waits >= n+3 })
		close(resume)
	}()
	st, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 2<<20, 2<<20)
	testkit.Must(t, err)
	if n, err := readAndCheck(st, b, 2<<20); err != nil || n != 2<<20 {
		t.Errorf("%d bytes, %v", n, err)
	}
	if err := p.Drop(t.Context(), s.at, "image", false); err != nil {
		t.Error(err)
	}
	if c := s.Stats(); c.Waits < 6 || c.Bytes != 2<<20 || c.Requests != 2 {
		t.Errorf("%+v", c)
	}
}

// blockingCache opens streams that wait until they are released, and counts them.
type blockingCache struct {
	n    atomic.Int64
	free chan struct{}
}

func (h *blockingCache) Open(ctx context.Context, _ cluster.Request, _, _ int64) (chunk.Stream, error) {
	h.n.Add(1)
	select {
	case <-h.free:
	case <-ctx.Done():
	}
	h.n.Add(-1)
	return nil, chunk.ErrNotFound
}

// Requests to zone owners that use up their slots don't block requests to home owners,
// backup requests or calls. Each kind of owner waits only for the next one, so every wait
// ends.
func TestZoneRequestsDoNotBlockOtherRequests(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	b := newTestObject(testGeometry, 8<<20)
	l := &fakeCache{
		open: func(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
			if q.Owner == cluster.ZoneOwner && !q.ResidentOnly {
				return h.Open(ctx, q, off, n)
			}
			return b.open(ctx, q, off, n)
		},
		drop: func(context.Context, string, bool) error { return nil },
	}
	s := listen(t, transport.ServerConfig{Local: l, MaxZoneRequests: 2, MaxHomeRequests: 1, MaxResidentRequests: 1, MaxCalls: 1})
	p := newClient(t, transport.ClientConfig{MaxZoneRequests: 3})
	zone := newRangeRequest()
	zone.Owner = cluster.ZoneOwner
	var wg sync.WaitGroup
	for range 5 { // more than the client and the server have slots
		wg.Go(func() {
			if _, err := p.OpenRange(t.Context(), s.at, zone, 0, 10); !errors.Is(err, chunk.ErrNotFound) {
				t.Errorf("a request to the zone owner: %v", err)
			}
		})
	}
	testkit.WaitUntil(t, "all slots for zone requests are in use", func() bool { return h.n.Load() == 2 && s.Stats().Busy > 0 })
	resident := zone
	resident.ResidentOnly = true
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // ends only if the requests wait for each other
	defer cancel()
	for _, q := range []cluster.Request{newRangeRequest(), resident} {
		st, err := p.OpenRange(ctx, s.at, q, 0, 10)
		testkit.Must(t, err)
		if _, err := readAndCheck(st, b, 0); err != nil {
			t.Error(err)
		}
	}
	if err := p.Drop(ctx, s.at, "image", false); err != nil {
		t.Error(err)
	}
	close(h.free)
	wg.Wait()
	if c := p.Stats(); c.Busy == 0 || c.Unreachable+c.Stalled+c.Broken+c.Skipped > 0 {
		t.Errorf("a busy peer counts as failed: %+v", c)
	}
}

func TestOneStoreLeavesSlotsToOthers(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, MaxHomeRequests: 4})
	p := newClient(t, transport.ClientConfig{MaxHomeRequests: 4})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(h.free)
	request := func(store string) {
		q := newRangeRequest()
		q.Object.OriginStore = store
		wg.Go(func() { p.OpenRange(t.Context(), s.at, q, 0, 10) })
	}
	for range 4 {
		request("silent")
	}
	testkit.WaitUntil(t, "all requests have arrived", func() bool { return h.n.Load() == 4 || h.n.Load() == 3 && s.Stats().Busy > 0 })
	if h.n.Load() == 4 {
		t.Fatal("one store has all slots")
	}
	request("healthy")
	testkit.WaitUntil(t, "the other store has a slot", func() bool { return h.n.Load() == 4 })
}

// Stat calls may wait for an origin. They must not block the invalidation of records,
// because writes wait for it.
func TestStatRequestsDoNotBlockInvalidation(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{MaxStats: 2, MaxCalls: 1, Local: &fakeCache{
		stat: func(ctx context.Context, o chunk.Object) (chunk.Object, error) {
			_, err := h.Open(ctx, cluster.Request{}, 0, 0)
			return o, err
		},
		drop: func(context.Context, string, bool) error { return nil },
	}})
	p := newClient(t, transport.ClientConfig{MaxStats: 3, MaxCalls: 1})
	var wg sync.WaitGroup
	for range 5 { // more than the client and the server have slots
		wg.Go(func() {
			if _, err := p.Stat(t.Context(), s.at, chunk.Object{Ref: "image/1"}); !errors.Is(err, chunk.ErrNotFound) {
				t.Errorf("a stat: %v", err)
			}
		})
	}
	testkit.WaitUntil(t, "all slots for Stat are in use", func() bool { return h.n.Load() == 2 && s.Stats().Busy > 0 })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if err := p.Drop(ctx, s.at, "image", false); err != nil {
		t.Error(err)
	}
	close(h.free)
	wg.Wait()
}

// A request for resident data does not wait for a slot.
func TestResidentRequestDoesNotWaitForSlot(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, MaxResidentRequests: 1})
	p := newClient(t, transport.ClientConfig{})
	q := newRangeRequest()
	q.ResidentOnly = true
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = p.OpenRange(t.Context(), s.at, q, 0, 10) })
	testkit.WaitUntil(t, "the request is running", func() bool { return h.n.Load() == 1 })
	if _, err := p.OpenRange(t.Context(), s.at, q, 0, 10); !errors.Is(err, cluster.ErrNotResident) {
		t.Error(err)
	}
	close(h.free)
	wg.Wait()
}

func TestShutdownDeadlineEndsRunningAnswers(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, Heartbeat: time.Millisecond})
	p := newClient(t, transport.ClientConfig{})
	go func() {
		testkit.WaitUntil(t, "the request is running", func() bool { return h.n.Load() == 1 })
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(ctx)
	}()
	if _, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 0, 10); !errors.Is(err, cluster.ErrUnreachable) {
		t.Error(err)
	}
	if n := h.n.Load(); n != 0 {
		testkit.WaitUntil(t, "its stream has ended", func() bool { return h.n.Load() == 0 })
	}
}

// Shutdown does not interrupt answers that end in time.
func TestShutdownWaitsForRunningAnswers(t *testing.T) {
	b := newTestObject(testGeometry, 8<<20)
	resume := make(chan struct{})
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: func(ctx context.Context, _ cluster.Request, off, n int64) (chunk.Stream, error) {
		steps := b.steps(off, n)
		steps[1].wait = resume
		return newScriptedStream(ctx, steps...), nil
	}}})
	p := newClient(t, transport.ClientConfig{})
	st, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 2<<20, 1<<20)
	testkit.Must(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(context.Background()) }()
	testkit.WaitUntil(t, "no new connections", func() bool {
		c, err := net.Dial("tcp", s.at.Peer)
		if err == nil {
			c.Close()
		}
		return err != nil
	})
	close(resume)
	if n, err := readAndCheck(st, b, 2<<20); err != nil || n != 1<<20 {
		t.Errorf("%d bytes, %v", n, err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// net/http waits for five seconds until it closes a connection without a request.
func TestShutdownClosesUnusedConnections(t *testing.T) {
	s := listen(t, transport.ServerConfig{Local: &fakeCache{drop: func(context.Context, string, bool) error { return nil }}})
	unused, err := net.Dial("tcp", s.at.Peer)
	testkit.Must(t, err)
	defer unused.Close()
	// The server accepts connections in their order.
	testkit.Must(t, newClient(t, transport.ClientConfig{}).Drop(t.Context(), s.at, "image", false))
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}

func TestClientCloseEndsRunningRequests(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}})
	p := newClient(t, transport.ClientConfig{})
	go func() {
		testkit.WaitUntil(t, "the request is running", func() bool { return h.n.Load() == 1 })
		p.Close()
	}()
	if _, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 0, 10); !errors.Is(err, cluster.ErrUnreachable) {
		t.Error(err)
	}
	if _, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 0, 10); !errors.Is(err, cluster.ErrUnreachable) {
		t.Error(err)
	}
}

// Requests reuse a connection, and a node that has moved is found at its new address.
func TestConnectionsAreReused(t *testing.T) {
	b := newTestObject(testGeometry, 8<<20)
	var dials atomic.Int64
	p := newClient(t, transport.ClientConfig{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		dials.Add(1)
		return (&net.Dialer{}).DialContext(ctx, network, addr)
	}})
	for range 2 {
		s := listen(t, transport.ServerConfig{Local: &fakeCache{open: b.open}})
		testkit.Must(t, p.Ping(t.Context(), s.at))
		for range 5 {
			st, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 0, 4<<20)
			testkit.Must(t, err)
			if _, err := readAndCheck(st, b, 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	if dials.Load() != 2 {
		t.Errorf("%d connections", dials.Load())
	}
}

func TestReadingPieceDoesNotAllocate(t *testing.T) {
	b := newTestObject(testGeometry, 8<<20)
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: b.open}})
	p := newClient(t, transport.ClientConfig{})
	st, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 4<<20, 4<<20)
	testkit.Must(t, err)
	defer st.Close()
	n := testing.AllocsPerRun(50, func() {
		if _, err := st.Next(); err != nil {
			t.Fatal(err)
		}
	})
	if n >= 2 { // the server in the same process counts too
		t.Errorf("%v allocations a piece", n)
	}
}

// A follower that waited for a slot could be part of a circle. Followers also leave the slots of peer queries free.
func TestFollowersWaitForNoSlot(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, MaxZoneRequests: 2, MaxResidentRequests: 1})
	p := newClient(t, transport.ClientConfig{MaxResidentRequests: 1})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(h.free)
	request := func(follow uint64) error {
		q := newRangeRequest()
		q.ResidentOnly, q.Follow = true, follow
		_, err := p.OpenRange(t.Context(), s.at, q, 0, 10)
		return err
	}
	for follow := range uint64(3) {
		wg.Go(func() { request(follow) })
	}
	testkit.WaitUntil(t, "two followers and a query have arrived", func() bool { return h.n.Load() == 3 })
	if err := request(3); !errors.Is(err, cluster.ErrBusy) {
		t.Errorf("a third follower gets %v", err)
	}
}
