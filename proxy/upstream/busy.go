package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/dial"

	"golang.org/x/sys/unix"
)

// A node can't tell a busy upstream service from one that hangs. So the outage grace begins for both, and all other
// requests wait while their connection lives, as they would without the node.

// maxWaiting limits the requests that wait for a silent upstream service.
const maxWaiting = 2_000

// newPatient returns a copy of t that waits for a busy server. Only TCP's keep-alive probes end the wait early: after
// at most 25 s if the server's machine is gone.
func newPatient(t *http.Transport, open func(context.Context, string, string) (net.Conn, error)) *http.Transport {
	if open == nil {
		open = dial.Dialer{}.DialContext
	}
	t = t.Clone()
	t.TLSHandshakeTimeout, t.ResponseHeaderTimeout = readTimeout, changeTimeout
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := open(ctx, network, address)
		if tcp, ok := c.(*net.TCPConn); ok {
			probes := net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}
			_ = tcp.SetKeepAliveConfig(probes) // else the defaults apply
		}
		return c, err
	}
	return t
}

// queue has the requests that have no response yet.
type queue struct {
	waiting     atomic.Int64
	connections sync.Map // the net.Conn of each *http.Request that has one
}

// hasLivingConnection reports whether the machine of the upstream service still answers on an open connection.
func (q *queue) hasLivingConnection() bool {
	for _, c := range q.connections.Range {
		if isAcknowledged(c.(net.Conn)) {
			return true
		}
	}
	return false
}

// isAcknowledged returns false if TCP repeats data or probes without an answer. TCP sends no keep-alive probes while
// data waits. So the connection of an upload stays open for about 15 minutes after the server's machine is gone.
func isAcknowledged(c net.Conn) (ok bool) {
	switch c := c.(type) {
	case interface{ NetConn() net.Conn }:
		return isAcknowledged(c.NetConn())
	case *net.TCPConn:
		raw, err := c.SyscallConn()
		return err == nil && raw.Control(func(fd uintptr) {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			ok = err != nil || max(info.Retransmits, info.Probes) < 2 // a single packet may be lost
		}) == nil && ok
	}
	return true
}

// sendInTurn sends a request, and repeats the attempt to connect to a busy server. Such a server completes no TLS
// handshake. If its queue is full, it also ignores new connections, and only the open ones show that it lives.
func (c *Client) sendInTurn(t http.RoundTripper, r *http.Request) (*http.Response, error) {
	defer c.queue.waiting.Add(-1)
	if c.queue.waiting.Add(1) > maxWaiting && t != http.RoundTripper(c.probes) && c.IsSilent() {
		return nil, errAway
	}
	for {
		var isConnected atomic.Bool
		attempt := r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
			GotConn: func(got httptrace.GotConnInfo) {
				isConnected.Store(true)
				c.queue.connections.Store(r, got.Conn)
			},
		}))
		if r.Body != http.NoBody {
			attempt.Body = unsentBody{r.Body, &isConnected}
		}
		resp, err := t.RoundTrip(attempt)
		if isConnected.Load() {
			c.queue.connections.Delete(r)
			return resp, err
		}
		step := dial.Explain(err)
		failure, _ := errors.AsType[net.Error](err)
		isIgnored := step == dial.NoConnection && failure.Timeout() && c.queue.hasLivingConnection()
		if !isIgnored && (step != dial.Stall || t == http.RoundTripper(c.probes)) {
			return resp, err
		}
	}
}

// unsentBody stays open for the next attempt if net/http gets no connection.
type unsentBody struct {
	io.ReadCloser
	isConnected *atomic.Bool
}

func (b unsentBody) Close() error {
	if !b.isConnected.Load() {
		return nil
	}
	return b.ReadCloser.Close()
}

// sharedRequest is a request to the upstream service for which several clients can wait.
type sharedRequest struct {
	done, late chan struct{} // late is closed after checkTimeout
	cancel     context.CancelCauseFunc
	result     any
	err        error
	waiting    int // clients, and one until the request is late; requestTable.mu protects it
	isShared   atomic.Bool
}

// requestTable has the shared requests that further clients can join.
type requestTable struct {
	mu     sync.Mutex
	byName map[string]*sharedRequest
}

func (t *requestTable) leave(r *sharedRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.waiting--; r.waiting == 0 {
		r.cancel(errAway)
	}
}

// awaitShared runs fn once for the calls with the same name, and reports whether other callers share the result. After
// checkTimeout, fn runs only while a caller waits, and new callers begin again: they need a newer answer, and the first
// request may hang. Callers for which inGrace is true then get errAway.
func (c *Client) awaitShared[T any](ctx context.Context, name string, inGrace func() bool,
	fn func(context.Context) (T, error),
) (result T, shared bool, err error) {
	if works, _ := c.Reachable(); !works && inGrace() { // so that clients don't wait again and again
		return result, false, errAway
	}
	t := &c.requests
	t.mu.Lock()
	r, isRunning := t.byName[name]
	if !isRunning {
		r = &sharedRequest{done: make(chan struct{}), late: make(chan struct{}), waiting: 1}
		var ctx context.Context
		ctx, r.cancel = context.WithCancelCause(c.tasks.ctx)
		t.byName[name] = r
		forget := sync.OnceFunc(func() {
			t.mu.Lock()
			delete(t.byName, name)
			t.mu.Unlock()
			t.leave(r)
		})
		timer := time.AfterFunc(c.cfg.checkTimeout, func() { forget(); close(r.late) })
		go func() { // ends with c.tasks.ctx
			r.result, r.err = fn(ctx)
			timer.Stop()
			forget()
			close(r.done)
		}()
	}
	r.waiting++
	r.isShared.Store(isRunning)
	t.mu.Unlock()
	defer t.leave(r)
	for late := r.late; ; late = nil {
		select {
		case <-r.done:
			result, _ = r.result.(T)
			return result, r.isShared.Load(), r.err
		case <-ctx.Done():
			return result, false, context.Cause(ctx)
		case <-late:
			if inGrace() {
				return result, false, errAway
			}
		}
	}
}
