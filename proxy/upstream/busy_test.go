package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/registry/base/pause"

	"golang.org/x/sys/unix"
)

// line leads to a Glance in virtual time.
type line struct {
	*glance
	busyUntil  atomic.Pointer[time.Time]
	dialError  atomic.Pointer[error] // a timeout takes three seconds
	firstByte  time.Duration         // between the header of a download and its data
	perPiece   time.Duration         // for each 16 KiB
	running    atomic.Int64          // requests with a token
	downloads  atomic.Int64
	changes    atomic.Int64
	cutsChange bool
	stopsRange atomic.Bool // the next range hangs after its first piece
	// firstDownloads answer the first requests for the whole file, except where they are nil.
	firstDownloads []http.HandlerFunc
}

func (l *line) setBusy(d time.Duration) { l.busyUntil.Store(new(time.Now().Add(d))) }

func (l *line) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Auth-Token") != "" {
		l.running.Add(1)
		defer l.running.Add(-1)
	}
	body, _ := io.ReadAll(r.Body)
	if until := l.busyUntil.Load(); until != nil && pause.For(r.Context(), time.Until(*until)) != nil {
		return
	}
	if r.Method != http.MethodGet && int64(len(body)) == r.ContentLength {
		if l.changes.Add(1); l.cutsChange {
			panic(http.ErrAbortHandler)
		}
	}
	if r.Method == http.MethodGet && r.URL.Path == filePath(imageID) && r.Header.Get("Range") == "" {
		i := int(l.downloads.Add(1)) - 1
		if i < len(l.firstDownloads) && l.firstDownloads[i] != nil {
			l.firstDownloads[i](w, r)
			return
		}
		w = &delayedWriter{w, r.Context(), l.firstByte, l.perPiece}
	}
	if part := r.Header.Get("Range"); part != "" && part != behindEnd && l.stopsRange.Swap(false) {
		w = stoppingWriter{w, r}
	}
	l.glance.ServeHTTP(w, r)
}

type delayedWriter struct {
	http.ResponseWriter
	ctx          context.Context
	first, later time.Duration
}

func (w *delayedWriter) Write(p []byte) (int, error) {
	w.ResponseWriter.(http.Flusher).Flush()
	err := pause.For(w.ctx, w.first+w.later)
	if w.first = 0; err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(p)
}

// connect returns a node behind the line.
func (l *line) connect(t *testing.T, id string, peers Peers) *node {
	network := httptest.NewTestServer(t, l).Client().Transport.(*http.Transport)
	dial := func(ctx context.Context, kind, address string) (net.Conn, error) {
		if err := l.dialError.Load(); err != nil {
			if errors.Is(*err, os.ErrDeadlineExceeded) {
				time.Sleep(3 * time.Second)
			}
			return nil, &net.OpError{Op: "dial", Err: *err}
		}
		return network.DialContext(ctx, kind, address)
	}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // attempts to connect outlive their requests
	n := newTestNode(t, l.glance, id, peers)
	n.cfg.MaxStaleness = time.Second
	n.Client.reads.Template.DialContext, n.Client.probes.Template.DialContext = dial, dial
	n.Client.changes.(*http.Transport).DialContext = dial
	return n
}

func simulateLine(t *testing.T, test func(*testing.T, *line, *node)) {
	l := &line{glance: newGlance(t, 4<<20)}
	synctest.Test(t, func(t *testing.T) { test(t, l, l.connect(t, "n1", nil)) })
}

func (n *node) forward(method, body string) error {
	q := Request{Method: method, Target: "/v2/images/other", Header: http.Header{"X-Auth-Token": {"good"}}}
	if body != "" {
		r, w := io.Pipe() // gives no data after Close
		go func() { _, _ = io.WriteString(w, body); w.Close() }()
		q.Body, q.Size = r, int64(len(body))
	}
	resp, err := n.Forwarder.Forward(n.t.Context(), q)
	if err == nil {
		resp.Body.Close()
	}
	return err
}

func (n *node) show(user string) error {
	q := Request{Target: "/v2/images/" + imageID, Header: http.Header{"X-Auth-Token": {user}}}
	_, _, err := n.Responses.Read(n.t.Context(), q, identity.Identity{UserID: user})
	return err
}

func (n *node) download(user string) error {
	_, err := n.read(user, 0, -1)
	return err
}

// allRequests has a request of each kind, for a user without the outage grace.
func (n *node) allRequests() map[string]func() error {
	return map[string]func() error{
		"record":   func() error { return n.show("good-new") },
		"download": func() error { return n.download("good-new") },
		"list":     func() error { return n.forward("GET", "") },
		"deletion": func() error { return n.forward("DELETE", "") },
		"change":   func() error { return n.forward("PATCH", "[]") },
		"upload": func() error {
			return errors.Join(n.Client.CheckOutage(n.t.Context()), n.forward("PUT", strings.Repeat("x", 2*maxShared)))
		},
	}
}

func TestRequestsWaitForBusyUpstream(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		l.setBusy(8 * time.Minute)
		var clients sync.WaitGroup
		for range 3 { // before the node has noticed it, afterwards, and after the outage grace
			for name, request := range n.allRequests() {
				clients.Go(func() {
					if err := request(); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			time.Sleep(2 * time.Minute)
			if works, _ := n.Client.Reachable(); works || !n.Client.IsSilent() {
				t.Errorf("reachable: %t, silent: %t", works, n.Client.IsSilent())
			}
		}
		clients.Wait()
		if l.changes.Load() != 9 || l.downloads.Load() != 1 {
			t.Errorf("%d changes and %d downloads", l.changes.Load(), l.downloads.Load())
		}
	})
}

func TestImageInUseDoesNotWaitForBusyUpstream(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		use := func() time.Duration {
			began := time.Now()
			testkit.Must(t, errors.Join(n.download("good"), n.show("good")))
			return time.Since(began)
		}
		use()
		time.Sleep(2 * time.Second)
		l.setBusy(5 * time.Minute)
		if took := use(); took > 2*checkTimeout {
			t.Errorf("the first two requests took %s", took)
		}
		if took := use(); took > 0 || l.running.Load() > 2 {
			t.Errorf("later requests took %s", took)
		}
		time.Sleep(n.cfg.OutageGrace)
		if running := l.running.Load(); running > 0 {
			t.Errorf("%d requests run without a client", running)
		}
		if took := use(); took < time.Minute {
			t.Errorf("after the outage grace, the requests took only %s", took)
		}
	})
}

func TestRequestsEndWhenUpstreamIsGone(t *testing.T) {
	for _, cause := range []error{syscall.ECONNREFUSED, os.ErrDeadlineExceeded} {
		simulateLine(t, func(t *testing.T, l *line, n *node) {
			l.dialError.Store(&cause)
			for name, request := range n.allRequests() {
				began := time.Now()
				if err := request(); err == nil || time.Since(began) > checkTimeout {
					t.Errorf("%s after %s: %v", name, time.Since(began), err)
				}
			}
			synctest.Wait() // a probe in the background decides about the outage
			if !n.Client.isGone() {
				t.Errorf("%v is no outage", cause)
			}
		})
	}
}

// A server with a full queue ignores new connections.
func TestRequestsWaitForFullQueue(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		l.setBusy(time.Minute)
		var clients sync.WaitGroup
		clients.Go(func() { _ = n.forward("GET", "") })
		time.Sleep(time.Second)
		l.dialError.Store(&os.ErrDeadlineExceeded)
		time.AfterFunc(50*time.Second, func() { l.dialError.Store(nil) })
		for name, request := range n.allRequests() {
			clients.Go(func() {
				if err := request(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		if clients.Wait(); l.changes.Load() != 3 {
			t.Errorf("%d changes", l.changes.Load())
		}
	})
}

func TestUploadToLostMachineKeepsNoOtherRequestWaiting(t *testing.T) {
	g, accepted := newGlance(t, 1), make(chan net.Conn, 1)
	server, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer server.Close()
	go func() { c, _ := server.Accept(); accepted <- c }()
	g.URL = "http://" + server.Addr().String()
	n := newTestNode(t, g, "n1", nil)
	n.Client.reads.Template.DialContext = func(context.Context, string, string) (net.Conn, error) {
		time.Sleep(10 * time.Millisecond)
		return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.WaitLimit)
	defer cancel()
	body, sender := io.Pipe()
	defer sender.Close()
	clients.Go(func() {
		upload := Request{Method: "PUT", Target: "/v2/data", Header: http.Header{}, Body: body, Size: -1}
		if resp, err := n.Forwarder.Forward(ctx, upload); err == nil {
			resp.Body.Close()
		}
	})
	c := <-accepted
	defer c.Close()
	_, err = sender.Write([]byte("the start"))
	testkit.Must(t, err)

	raw, err := c.(*net.TCPConn).SyscallConn()
	testkit.Must(t, err)
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	testkit.Must(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	}))
	testkit.Must(t, err)
	_, err = sender.Write([]byte("lost"))
	testkit.Must(t, err)
	resp, err := n.Forwarder.Forward(ctx, Request{Method: "GET", Target: "/v2/images", Header: http.Header{}})
	if err == nil {
		resp.Body.Close()
	}
	if err == nil || ctx.Err() != nil {
		t.Errorf("the request has waited for the upload: %v", err)
	}
}

func TestWaitingRequestsAreLimited(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		n.Client.queue.waiting.Store(maxWaiting)
		testkit.Must(t, n.forward("GET", ""))
		l.setBusy(time.Minute)
		n.Client.startProbe()
		time.Sleep(checkTimeout)
		if err := n.forward("DELETE", ""); err == nil || l.changes.Load() > 0 {
			t.Errorf("a request beyond the limit: %v", err)
		}
		time.Sleep(time.Minute)
		if works, _ := n.Client.Reachable(); !works {
			t.Error("the limit keeps the node from noticing the end of the outage")
		}
	})
}

func TestChangeIsNeverRepeated(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		l.cutsChange = true
		n.Client.queue.connections.Store(new(http.Request), net.Conn(struct{ net.Conn }{}))
		if err := n.forward("DELETE", ""); err == nil || l.changes.Load() != 1 {
			t.Errorf("%d changes: %v", l.changes.Load(), err)
		}
	})
}

func TestSlowFirstByteNeedsOneRequest(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		l.firstByte = 5 * time.Minute
		if err := errors.Join(n.download("good"), n.download("good")); err != nil || l.downloads.Load() != 1 {
			t.Errorf("%d requests: %v", l.downloads.Load(), err)
		}
	})
}

// A busy server completes no TLS handshake.
func TestRequestsWaitForHandshake(t *testing.T) {
	g := httptest.NewUnstartedServer(newGlance(t, 1))
	g.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			time.Sleep(50 * time.Millisecond)
		}
	}
	g.StartTLS()
	defer g.Close()
	transport := g.Client().Transport.(*http.Transport)
	transport.TLSHandshakeTimeout = time.Millisecond
	s, err := New(Config{URL: g.URL, Transport: transport})
	testkit.Must(t, err)
	defer s.Close()
	n := &node{Service: s, cfg: s.Client.cfg, t: t}
	testkit.Must(t, errors.Join(n.forward("GET", ""), n.forward("PATCH", "[]")))
}
