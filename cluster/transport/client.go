package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"
	"golang.org/x/time/rate"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cluster/placement"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

// ClientConfig configures a Client. Zero values have defaults.
type ClientConfig struct {
	Self     string       // id of this node
	Trial    bool         // only trials accept the requests; see addressee
	Identity *ca.Identity // nil: plain text, to loopback only
	Log      *slog.Logger // nil: slog.Default

	MaxZoneRequests, MaxHomeRequests, MaxResidentRequests int // concurrent requests to one peer, by kind of owner and by store; requests for resident data count separately
	MaxStats                                              int // concurrent Stat calls to one peer; each may wait for an origin
	MaxCalls                                              int // other concurrent calls to one peer
	StallTimeout                                          time.Duration
	FrameTimeout                                          time.Duration // for one frame
	ConnectTimeout                                        time.Duration
	Cooldown                                              time.Duration // time for which a failing peer is skipped
	// Compress reports whether data from a node should be compressed. nil: never.
	// Compression costs CPU time and helps on slow links.
	Compress func(n placement.Node) bool
	// OverWAN selects a stronger and slower compression for these nodes. Edge nodes always get it.
	OverWAN bool
	// DialEdge connects to nodes that can't be dialled directly. ok is false for all other
	// nodes. nil: all nodes are dialled.
	DialEdge func(ctx context.Context, n placement.Node) (c net.Conn, ok bool, err error)
	// Dial opens a connection. nil: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

func (c *ClientConfig) defaults() {
	c.MaxZoneRequests = cmp.Or(c.MaxZoneRequests, 32)
	c.MaxHomeRequests = cmp.Or(c.MaxHomeRequests, 32)
	c.MaxResidentRequests = cmp.Or(c.MaxResidentRequests, 16)
	c.MaxStats = cmp.Or(c.MaxStats, 16)
	c.MaxCalls = cmp.Or(c.MaxCalls, 16)
	c.StallTimeout = cmp.Or(c.StallTimeout, time.Second)
	c.FrameTimeout = cmp.Or(c.FrameTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 2*time.Second) // TCP repeats a lost SYN after one second
	c.Cooldown = cmp.Or(c.Cooldown, time.Second)
	c.Log = cmp.Or(c.Log, slog.Default())
	if c.Dial == nil {
		c.Dial = dial.Dialer{}.DialContext
	}
}

// Client sends requests to other nodes.
type Client struct {
	cfg    ClientConfig
	base   context.Context // ends with Close
	end    context.CancelFunc
	dials  sync.WaitGroup
	counts clientCounters
	delays recentDelays

	mu struct {
		sync.Mutex
		peers  map[string]*peer
		closed bool
	}
}

var _ cluster.Peers = (*Client)(nil)

// NewClient returns a client without connections.
func NewClient(c ClientConfig) *Client {
	c.defaults()
	p := &Client{cfg: c, delays: recentDelays{stallTimeout: c.StallTimeout}}
	p.base, p.end = context.WithCancel(context.Background())
	p.mu.peers = map[string]*peer{}
	return p
}

// Close ends all requests and closes all connections.
func (p *Client) Close() {
	p.end()
	p.mu.Lock()
	all := p.mu.peers
	p.mu.peers, p.mu.closed = map[string]*peer{}, true
	p.mu.Unlock()
	for _, at := range all {
		at.transport.CloseIdleConnections()
	}
	p.dials.Wait()
}

// Forget closes the idle connections to a node that has left.
func (p *Client) Forget(id string) {
	p.mu.Lock()
	at := p.mu.peers[id]
	delete(p.mu.peers, id)
	p.mu.Unlock()
	if at != nil {
		at.transport.CloseIdleConnections()
	}
}

// peer is a node at one address.
type peer struct {
	client    *Client
	id, addr  string
	node      placement.Node
	transport *http.Transport
	breaker   *gobreaker.TwoStepCircuitBreaker[any]
	logLimits [faultCount]*rate.Limiter
	step      atomic.Pointer[failedStep] // of the last failure

	calls chan struct{}
	lanes sync.Map // slots (chan struct{}) by lane
}

// lane identifies the requests that share slots. With common slots, a silent store would block the requests for others.
type lane struct {
	owner    cluster.OwnerKind // 0 for Stat, and for resident data
	resident bool
	ahead    bool
	store    string
}

// slotsOf returns the slots of a lane.
func (at *peer) slotsOf(l lane) chan struct{} {
	c := &at.client.cfg
	limit := c.MaxHomeRequests
	switch {
	case l.resident:
		l.owner, limit = 0, c.MaxResidentRequests
	case l.owner == cluster.ZoneOwner:
		limit = c.MaxZoneRequests
	case l.owner == 0:
		limit = c.MaxStats
	}
	slots, _ := at.lanes.LoadOrStore(l, make(chan struct{}, limit))
	return slots.(chan struct{})
}

// peerFor returns the peer for a node. If the node has moved to another address, the peer is
// new.
func (p *Client) peerFor(n placement.Node) *peer {
	p.mu.Lock()
	at, old := p.mu.peers[n.ID], (*peer)(nil)
	if at == nil || at.addr != n.Peer || at.node.Edge != n.Edge {
		old, at = at, p.newPeer(n)
		p.mu.peers[n.ID] = at
	}
	p.mu.Unlock()
	if old != nil {
		old.transport.CloseIdleConnections()
	}
	return at
}

// maxFailures in a row make the client skip a peer.
const maxFailures = 3

func (p *Client) newPeer(n placement.Node) *peer {
	c := &p.cfg
	at := &peer{
		client: p, id: n.ID, addr: n.Peer, node: n, logLimits: newFaultLogLimits(),
		calls: make(chan struct{}, c.MaxCalls),
	}
	at.breaker = gobreaker.NewTwoStepCircuitBreaker[any](gobreaker.Settings{
		Timeout:     c.Cooldown,
		ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= maxFailures },
		IsExcluded:  func(err error) bool { return errors.Is(err, errCallerLeft) },
	})
	at.transport = &http.Transport{
		DialContext:            at.dial,
		DialTLSContext:         at.dial,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    16,
		IdleConnTimeout:        time.Minute,
		MaxResponseHeaderBytes: 8 << 10,
		// Longer reads go directly into the memory of the caller.
		ReadBufferSize: 16 << 10,
	}
	return at
}

// errCallerLeft marks a request that the caller cancelled. It says nothing about the peer.
var errCallerLeft = errors.New("the caller cancelled the request")

// Reasons why a request did not reach the peer, or why the peer did not accept it.
type (
	connectError   struct{ error }
	handshakeError struct{ error }
	rejectedError  struct{ error }
)

func (r rejectedError) Unwrap() error { return r.error }

// dial connects to the peer, with TLS if the cluster has certificates.
func (at *peer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	p := at.client
	if !p.beginDial() {
		return nil, errCallerLeft
	}
	defer p.dials.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(p.base, func() { cancel(errCallerLeft) })()
	wait := p.newStallTimer(p.cfg.ConnectTimeout, cancel)
	defer wait.stop()
	wait.reset()
	conn, err := at.connectSecurely(ctx)
	switch {
	case err == nil:
		wait.heard()
	case errors.Is(context.Cause(ctx), errStalled):
		err = connectError{fmt.Errorf("connecting: %w", os.ErrDeadlineExceeded)}
	}
	return conn, err
}

func (at *peer) connectSecurely(ctx context.Context) (net.Conn, error) {
	conn, err := at.connect(ctx)
	if err != nil {
		at.noteStep(dial.Explain(err))
		return nil, connectError{err}
	}
	if at.client.cfg.Identity == nil {
		if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
			conn.Close()
			return nil, handshakeError{errors.New("without certificates (cluster.tls), only loopback addresses are allowed")}
		}
		return conn, nil
	}
	return at.handshakeTLS(ctx, conn)
}

// connect opens a TCP connection, or uses DialEdge for nodes that can't be dialled.
func (at *peer) connect(ctx context.Context) (net.Conn, error) {
	c := &at.client.cfg
	if c.DialEdge != nil {
		if conn, ok, err := c.DialEdge(ctx, at.node); ok || err != nil {
			return conn, err
		}
	}
	return c.Dial(ctx, "tcp", at.addr)
}

// beginDial registers a dial that Close must wait for. It returns false after Close.
func (p *Client) beginDial() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.closed {
		p.dials.Add(1)
	}
	return !p.mu.closed
}

// acquireSlot waits for a free slot. The caller must call release.
func (at *peer) acquireSlot(ctx context.Context, semaphore chan struct{}) (release func(), err error) {
	if at.client.base.Err() != nil {
		return nil, at.unreachable("this node stops")
	}
	select {
	case semaphore <- struct{}{}:
		return func() { <-semaphore }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-at.client.base.Done():
		return nil, at.unreachable("this node stops")
	}
}

// unreachable returns cluster.ErrUnreachable with a reason. The reason is only text, so that
// errors.Is does not find an internal context error in it.
func (at *peer) unreachable(format string, args ...any) error {
	return fmt.Errorf("node %s at %s: %w: %s", at.id, at.addr, cluster.ErrUnreachable, fmt.Sprintf(format, args...))
}

// busyRetryDelay is the pause before a request to a busy peer is repeated.
func busyRetryDelay() time.Duration { return 100*time.Millisecond + rand.N(100*time.Millisecond) }

// sendRequest repeats the request until the peer accepts it, and returns the body of the
// answer. The caller holds a slot.
func (at *peer) sendRequest(ctx context.Context, w *stallTimer, path string, m Message) (io.ReadCloser, error) {
	m.From, m.To = at.client.cfg.Self, addressee(at.id, path, at.client.cfg.Trial)
	body, err := m.Encode()
	if err != nil {
		return nil, err
	}
	for {
		resp, err := at.sendOnce(ctx, w, path, body)
		if err != nil {
			return nil, err
		}
		if resp.StatusCode == http.StatusOK {
			return resp.Body, nil
		}
		drainResponse(resp)
		at.client.counts.busy.Add(1)
		if m.ResidentOnly || path == callAhead.path {
			return nil, cluster.ErrBusy
		}
		w.stop()
		if err := pause.For(ctx, busyRetryDelay()); err != nil {
			return nil, err
		}
	}
}

// sendOnce returns an answer with status 200 or 503.
func (at *peer) sendOnce(ctx context.Context, w *stallTimer, path string, body []byte) (*http.Response, error) {
	scheme := "http"
	if at.client.cfg.Identity != nil {
		scheme = "https"
	}
	req, err := http.NewRequestWithContext(w.trace(ctx), http.MethodPost, scheme+"://peer"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// With this header, net/http repeats the request if a reused connection turns out to be
	// closed. The empty slice is not sent.
	req.Header["Idempotency-Key"] = []string{}
	at.client.counts.asks.Add(1)
	resp, err := at.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	switch resp.StatusCode {
	case http.StatusOK, http.StatusServiceUnavailable:
		return resp, nil
	case http.StatusRequestedRangeNotSatisfiable:
		err = chunk.ErrRange
	case http.StatusConflict:
		err = ErrGeometry
	case http.StatusNotFound:
		err = rejectedError{cluster.ErrUnsupported}
	default:
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		err = rejectedError{fmt.Errorf("status %d: %q", resp.StatusCode, bytes.TrimSpace(why))}
	}
	drainResponse(resp)
	return nil, err
}

// drainResponse makes the connection reusable if the rest of the answer is short. Otherwise
// it closes the connection.
func drainResponse(resp *http.Response) {
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10)
	resp.Body.Close()
}

// call sends a request with a single, short answer.
func (p *Client) call(ctx context.Context, n placement.Node, path string, m Message) ([]byte, error) {
	at := p.peerFor(n)
	semaphore := at.calls
	if path == PathStat || path == callAhead.path {
		semaphore = at.slotsOf(lane{owner: m.Owner, ahead: path != PathStat, store: m.Object.OriginStore})
	}
	return at.exchange(ctx, semaphore, func(x *exchange) ([]byte, error) {
		b, err := x.call(path, m)
		return bytes.Clone(b), err
	})
}

// callFor is call for an answer that decode checks. An invalid answer is counted and logged.
func (p *Client) callFor[T any](ctx context.Context, n placement.Node, path string, m Message, decode func([]byte) (T, error)) (v T, err error) {
	b, err := p.call(ctx, n, path, m)
	if err != nil {
		return v, err
	}
	if v, err = decode(b); err != nil {
		at := p.peerFor(n)
		p.counts.garbage.Add(1)
		at.logFault(faultProtocol, err)
		err = at.unreachable("%v", err)
	}
	return v, err
}

// Stat asks the coordinator of an object for its size and validator.
func (p *Client) Stat(ctx context.Context, n placement.Node, o chunk.Object) (chunk.Object, error) {
	got, err := p.callFor(ctx, n, PathStat, Message{Object: o}, DecodeObject)
	got.MemoryOnly, got.OriginZone, got.OriginNode = o.MemoryOnly, o.OriginZone, o.OriginNode
	got.InOwnFolder = o.InOwnFolder
	return got, err
}

// Drop makes a node forget a cached record. uploaded announces that the image has just
// received its data.
func (p *Client) Drop(ctx context.Context, n placement.Node, imageID string, uploaded bool) error {
	_, err := p.call(ctx, n, PathDrop, Message{Image: imageID, Uploaded: uploaded})
	return err
}

// Ping returns nil if the node answers.
func (p *Client) Ping(ctx context.Context, n placement.Node) error {
	_, err := p.call(ctx, n, PathPing, Message{})
	return err
}

// ListObjects returns one page of the chunks that a node has of this node's extents.
func (p *Client) ListObjects(ctx context.Context, n placement.Node, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return p.listPage(ctx, n, PathInventory, q)
}

// ListPopular returns one page of the popular extents of which this node keeps the second copy.
func (p *Client) ListPopular(ctx context.Context, n placement.Node, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return p.listPage(ctx, n, PathPopular, q)
}

func (p *Client) listPage(ctx context.Context, n placement.Node, path string, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	return p.callFor(ctx, n, path, NewInventoryMessage(q), func(b []byte) (cluster.InventoryPage, error) { return DecodePage(b, q) })
}

// RequestTakeOver makes a node copy from this node the data that it now owns. It returns
// after the copy, which may take hours.
func (p *Client) RequestTakeOver(ctx context.Context, n placement.Node) (cluster.TransferStats, error) {
	return p.callFor(ctx, n, PathTakeOver, Message{}, DecodeTransferStats)
}
