package transport_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// Each foreign node is refused, counted and named in one log line.
func TestForeignNodesAreRefused(t *testing.T) {
	a, foreign := newAuthority(t), newAuthority(t)
	good := a.node(label, clientID)
	b := newTestObject(testGeometry, 8<<20)
	local := &fakeCache{open: b.open}
	for name, c := range map[string]struct {
		server, client *ca.Identity
		self           string
		line           string // in the server's log
		byServer       bool
	}{
		"wrong label": {a.node(label, serverID), a.node("lab", clientID), "", "", false},
		"other CA":    {a.node(label, serverID), foreign.node(label, clientID), "", "", false},
		"no TLS":      {a.node(label, serverID), nil, "", "handshake error", false},
		"in the name of another": {
			a.node(label, serverID), good, "node-z",
			"a message in the name of node", true,
		},
		"another node answers": {a.node(label, "node-c"), good, "", "", false},
		"no TLS there":         {nil, good, "", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := listen(t, transport.ServerConfig{Local: local, Identity: c.server})
			p := newClient(t, transport.ClientConfig{Identity: c.client, Self: c.self})
			if _, err := p.OpenRange(t.Context(), s.at, newRangeRequest(), 0, 10); !errors.Is(err, cluster.ErrUnreachable) || strings.Contains(err.Error(), "\n") {
				t.Fatalf("%v", err)
			}
			if n := p.Stats(); n.Refused+n.Broken == 0 {
				t.Errorf("%+v", n)
			}
			if c.byServer {
				testkit.WaitUntil(t, "it is counted", func() bool { return s.Stats().Refused == 1 })
			}
			if c.line != "" {
				testkit.WaitUntil(t, "the refusal is logged", func() bool { return strings.Contains(s.log.String(), c.line) })
			}
			if n := s.Stats(); n.Requests > 0 {
				t.Errorf("the request was served: %+v", n)
			}
		})
	}
}

func TestTrialAndOtherNodesRefuseEachOther(t *testing.T) {
	local := &fakeCache{drop: func(context.Context, string, bool) error { return nil }}
	for _, serverIsTrial := range []bool{false, true} {
		s := listen(t, transport.ServerConfig{Local: local, Trial: serverIsTrial})
		for _, clientIsTrial := range []bool{false, true} {
			p := newClient(t, transport.ClientConfig{Trial: clientIsTrial})
			if err := p.Ping(t.Context(), s.at); (err == nil) != (clientIsTrial == serverIsTrial) {
				t.Errorf("trial client %v, trial server %v: %v", clientIsTrial, serverIsTrial, err)
			}
			if err := p.Drop(t.Context(), s.at, "image", false); err != nil {
				t.Errorf("trial client %v, trial server %v, invalidation: %v", clientIsTrial, serverIsTrial, err)
			}
		}
	}
}

// A client without a certificate fails during the handshake.
func TestClientWithoutValidCertificateIsRefused(t *testing.T) {
	a := newAuthority(t)
	s := listen(t, transport.ServerConfig{Local: &fakeCache{}, Identity: a.node(label, serverID)})
	for name, c := range map[string]struct {
		config *tls.Config
		line   string
	}{
		"none":        {&tls.Config{InsecureSkipVerify: true}, "the peer sent no certificate"},
		"wrong label": {relabel(a.node("lab", clientID)), `for cluster \"lab\", not for \"test\"`},
	} {
		conn, err := tls.Dial("tcp", s.at.Peer, c.config)
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		if err == nil {
			t.Errorf("%s: the server accepted the client", name)
		}
		testkit.WaitUntil(t, name+" in the log", func() bool { return strings.Contains(strings.ReplaceAll(s.log.String(), `\\`, ``), c.line) })
	}
	if n := s.Stats(); n.Refused != 2 || n.Requests != 0 {
		t.Errorf("%+v", n)
	}
	if n := strings.Count(s.log.String(), "\n"); n != 2 {
		t.Errorf("%d lines:\n%s", n, s.log)
	}
}

// relabel presents a certificate and accepts any other.
func relabel(i *ca.Identity) *tls.Config {
	c := i.ClientConfig("x")
	c.VerifyConnection = nil
	return c
}

func TestWithoutCertificatesOnlyLoopbackIsAllowed(t *testing.T) {
	l, err := net.Listen("tcp", "0.0.0.0:0")
	testkit.Must(t, err)
	s := transport.NewServer(transport.ServerConfig{Node: "x", Geometry: testGeometry, Local: &fakeCache{}})
	if err := s.Serve(l); err == nil || !strings.Contains(err.Error(), "needs certificates") {
		t.Error(err)
	}
	far := fakeAddr{&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}}
	p := newClient(t, transport.ClientConfig{Dial: func(context.Context, string, string) (net.Conn, error) { return far, nil }})
	if err := p.Ping(t.Context(), placement.Node{ID: "x", Peer: "192.0.2.1:1"}); !errors.Is(err, cluster.ErrUnreachable) || !strings.Contains(err.Error(), "only loopback") {
		t.Error(err)
	}
}

// fakeAddr is a connection that has an address and is never used.
type fakeAddr struct{ addr net.Addr }

func (f fakeAddr) RemoteAddr() net.Addr             { return f.addr }
func (f fakeAddr) LocalAddr() net.Addr              { return f.addr }
func (f fakeAddr) Close() error                     { return nil }
func (f fakeAddr) Read([]byte) (int, error)         { return 0, io.EOF }
func (f fakeAddr) Write([]byte) (int, error)        { return 0, io.EOF }
func (f fakeAddr) SetDeadline(time.Time) error      { return nil }
func (f fakeAddr) SetReadDeadline(time.Time) error  { return nil }
func (f fakeAddr) SetWriteDeadline(time.Time) error { return nil }

// Invalid requests are refused and counted, and the listener continues to work.
func TestInvalidRequestsAreRefusedAndCounted(t *testing.T) {
	b := newTestObject(testGeometry, 8<<20)
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: b.open}})
	encode := func(spoil func(*transport.Message)) string {
		m := transport.Message{Request: newRangeRequest(), To: serverID, N: 10}
		m.From = clientID
		spoil(&m)
		body, err := m.Encode()
		testkit.Must(t, err)
		return string(body)
	}
	send := func(method, path, body string) int {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.at.Peer+path, strings.NewReader(body))
		testkit.Must(t, err)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		testkit.Must(t, err)
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode
	}
	as := func(*transport.Message) {}
	for name, c := range map[string]struct {
		method, path, body string
		want               int
	}{
		"another version": {"POST", "/glimpse/peer/v2/open", encode(as), 404},
		"a GET":           {"GET", transport.PathOpen, "", 405},
		"garbage":         {"POST", transport.PathOpen, "\x00\x01{{{", 400},
		"a huge body":     {"POST", transport.PathOpen, `{"from":"` + strings.Repeat("x", 1<<20) + `"}`, 413},
		"a huge range":    {"POST", transport.PathOpen, encode(func(a *transport.Message) { a.N = 1 << 62 }), 400},
		"past the end":    {"POST", transport.PathOpen, encode(func(a *transport.Message) { a.Object.Size = 9 }), 416},
		"geometry":        {"POST", transport.PathOpen, encode(func(a *transport.Message) { a.Geometry.ChunksPerExtent = 16 }), 409},
		"another node":    {"POST", transport.PathOpen, encode(func(a *transport.Message) { a.To = "node-c" }), 421},
		"no image":        {"POST", transport.PathDrop, encode(as), 400},
		"a long image id": {"POST", transport.PathDrop, encode(func(a *transport.Message) { a.Image = strings.Repeat("i", 65) }), 400},
		"a bad object":    {"POST", transport.PathStat, encode(func(a *transport.Message) { a.Object.Size = -7 }), 400},
	} {
		before := s.Stats()
		if got := send(c.method, c.path, c.body); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
		after := s.Stats()
		if after.Bad+after.Refused != before.Bad+before.Refused+1 || after.Requests != 0 {
			t.Errorf("%s: %+v", name, after)
		}
	}
	if got := send("POST", transport.PathOpen, encode(as)); got != 200 {
		t.Errorf("a valid request: %d", got)
	}
}

// Requests of later versions get 404 without a warning, because they are normal during a
// rolling upgrade.
func TestRequestOfLaterVersionGets404WithoutWarning(t *testing.T) {
	s := listen(t, transport.ServerConfig{Local: &fakeCache{}})
	for _, body := range []string{"", "{}", "\x00\x01{{{", strings.Repeat("x", transport.MaxMessage+1)} {
		resp, err := http.Post("http://"+s.at.Peer+transport.PathPrefix+"unknown", "", strings.NewReader(body))
		testkit.Must(t, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusNotFound {
			t.Errorf("%.9q: %s", body, resp.Status)
		}
	}
	if n := s.Stats(); n != (transport.ServerStats{}) || s.log.String() != "" {
		t.Errorf("%+v, %s", n, s.log)
	}
}

// Huge headers, and data that is not HTTP, end the connection. Both are logged and counted.
func TestInvalidHTTPClosesConnection(t *testing.T) {
	s := listen(t, transport.ServerConfig{Local: &fakeCache{}})
	for name, b := range map[string][]byte{
		"noise":   bytes.Repeat([]byte{0xfe, '\n'}, 100),
		"headers": append([]byte("POST / HTTP/1.1\r\nX: "), bytes.Repeat([]byte("x"), 64<<10)...),
	} {
		conn, err := net.Dial("tcp", s.at.Peer)
		testkit.Must(t, err)
		_, _ = conn.Write(b)
		line, err := bufio.NewReader(conn).ReadString('\n')
		if err == nil && !strings.Contains(line, " 4") {
			t.Errorf("%s: %q", name, line)
		}
		conn.Close()
	}
	testkit.WaitUntil(t, "both are counted and logged", func() bool {
		return s.Stats().IncompleteConns == 2 && strings.Count(s.log.String(), "before a complete request") == 2
	})
}

// A client that sends its headers too slowly is disconnected, counted and logged. A client
// that only opens a connection is not an error.
func TestSlowHeadersAreCut(t *testing.T) {
	t.Parallel() // it takes as long as the time limit of a request
	a := newAuthority(t)
	s := listen(t, transport.ServerConfig{Local: &fakeCache{}, Identity: a.node(label, serverID)})
	open := func(text string) net.Conn {
		c, err := tls.Dial("tcp", s.at.Peer, a.node(label, clientID).ClientConfig(serverID))
		testkit.Must(t, err)
		if _, err := io.WriteString(c, text); err != nil {
			t.Fatal(err)
		}
		return c
	}
	silent := open("")
	defer silent.Close()
	slow := open("POST " + transport.PathPing + " HTTP/1.1\r\nHost: peer\r\nX-Slow: ")
	defer slow.Close()
	for _, c := range []net.Conn{slow, silent} {
		_, _ = io.Copy(io.Discard, c) // until the server closes the connection
	}
	s.log.WaitFor(t, "before a complete request")
	p := newClient(t, transport.ClientConfig{Identity: a.node(label, clientID)})
	if err := p.Ping(t.Context(), s.at); err != nil {
		t.Error(err)
	}
	if n := s.Stats(); n.IncompleteConns != 1 || n.Refused+n.Bad != 0 {
		t.Errorf("%+v", n)
	}
	if log := s.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, "from="+slow.LocalAddr().String()) {
		t.Errorf("the log is:\n%s", log)
	}
}

// Requests and connections above the limits are refused and counted.
func TestLimitsOfRequestsAndConnections(t *testing.T) {
	h := &blockingCache{free: make(chan struct{})}
	s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, MaxHomeRequests: 2, MaxConns: 8})
	m := transport.Message{Request: newRangeRequest(), To: serverID, N: 10}
	body, err := m.Encode()
	testkit.Must(t, err)
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	dial := func() net.Conn {
		c, err := net.Dial("tcp", s.at.Peer)
		testkit.Must(t, err)
		conns = append(conns, c)
		return c
	}
	post := func(c net.Conn) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://peer"+transport.PathOpen, bytes.NewReader(body))
		testkit.Must(t, err)
		testkit.Must(t, req.Write(c))
	}
	for range 2 {
		post(dial())
	}
	testkit.WaitUntil(t, "two requests are running", func() bool { return h.n.Load() == 2 })
	for i := range 3 {
		c := dial()
		post(c)
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable {
			t.Fatalf("%d: %v, %v", i, resp, err)
		}
	}
	if n := s.Stats(); n.Busy != 3 || n.Requests != 2 {
		t.Errorf("%+v", n)
	}
	for range 8 { // five are open
		dial()
	}
	testkit.WaitUntil(t, "five connections exceed the limit", func() bool { return s.Stats().ExcessConns == 5 })
	// A reached limit is logged once.
	for _, line := range []string{"too many requests", "too many connections"} {
		s.log.WaitFor(t, line)
		if n := s.log.Count(line); n != 1 {
			t.Errorf("%d lines that %s:\n%s", n, line, s.log)
		}
	}
	close(h.free)
}

// The stream of a client that disappears ends.
func TestStreamEndsWhenClientDisconnects(t *testing.T) {
	for _, abrupt := range []bool{false, true} {
		h := &blockingCache{free: make(chan struct{})}
		s := listen(t, transport.ServerConfig{Local: &fakeCache{open: h.Open}, Heartbeat: time.Hour}) // nothing is written that could fail
		m := transport.Message{Request: newRangeRequest(), To: serverID, N: 10}
		body, err := m.Encode()
		testkit.Must(t, err)
		c, err := net.Dial("tcp", s.at.Peer)
		testkit.Must(t, err)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://peer"+transport.PathOpen, bytes.NewReader(body))
		testkit.Must(t, err)
		testkit.Must(t, req.Write(c))
		testkit.WaitUntil(t, "the request is running", func() bool { return h.n.Load() == 1 })
		if abrupt {
			_ = c.(*net.TCPConn).SetLinger(0)
		}
		c.Close()
		testkit.WaitUntil(t, "its stream has ended", func() bool { return h.n.Load() == 0 && s.Stats().Abandoned == 1 })
	}
}

// A client that reads nothing is disconnected, also if much data is left to send.
func TestClientThatReadsNothingIsDisconnected(t *testing.T) {
	data := make([]byte, 256<<10)
	s := listen(t, transport.ServerConfig{WriteTimeout: 100 * time.Millisecond, Local: &fakeCache{
		open: func(ctx context.Context, _ cluster.Request, _, _ int64) (chunk.Stream, error) {
			return endlessStream{ctx, data}, nil
		},
	}})
	m := transport.Message{Request: newRangeRequest(), To: serverID, N: -1}
	m.Object.Size = -1
	body, err := m.Encode()
	testkit.Must(t, err)
	c, err := net.Dial("tcp", s.at.Peer)
	testkit.Must(t, err)
	defer c.Close()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://peer"+transport.PathOpen, bytes.NewReader(body))
	testkit.Must(t, err)
	testkit.Must(t, req.Write(c))
	testkit.WaitUntil(t, "the client is disconnected", func() bool { return s.Stats().Abandoned == 1 })
}

// endlessStream gives the same bytes until its context ends.
type endlessStream struct {
	ctx  context.Context
	data []byte
}

func (e endlessStream) Next() (chunk.Piece, error) {
	return chunk.Piece{Len: int64(len(e.data)), Data: e.data}, e.ctx.Err()
}
func (endlessStream) Close() error { return nil }
