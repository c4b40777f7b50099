//go:build servers

package faulttest

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"glimpse/bench/testkit"
)

// Proxy is a proxy for a server. It can close connections, or hang without closing
// them.
type Proxy struct {
	Listener net.Listener
	dial     func(ctx context.Context, addr string) (net.Conn, error)

	Mu    sync.Mutex
	to    string
	cut   bool
	dead  chan struct{} // not nil: no data passes until the channel is closed
	conns map[net.Conn]bool
	cuts  int // number of connections that were closed, rejected or blocked

	limit     *rate.Limiter     // see SlowDown
	changes   *strings.Replacer // see Falsify
	inspect   func([]byte)      // see OnRequest
	DialsLate bool              // no connection reaches the server while the proxy hangs

	trap   string        // see HangAt
	skip   int           // number of messages with this text that still pass
	sprung chan struct{} // closed when a message was blocked; nil: there is no trap
}

// NewProxy starts a proxy for an address.
func NewProxy(t *testing.T, to string) *Proxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	return ServeProxy(t, ln, to, DialTCP)
}

// DialTCP connects from the network namespace of the test.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// ServeProxy starts a proxy whose two sides can be in different network namespaces.
func ServeProxy(t *testing.T, ln net.Listener, to string, dial func(context.Context, string) (net.Conn, error)) *Proxy {
	w := &Proxy{Listener: ln, dial: dial, to: to, conns: map[net.Conn]bool{}}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { w.carry(c) })
		}
	})
	t.Cleanup(func() { ln.Close(); w.SetCut(true); wg.Wait() })
	return w
}

// ProxyURL starts a proxy for the server of a URL. It returns the URL through the proxy.
func ProxyURL(t *testing.T, url string) (w *Proxy, by string) {
	t.Helper()
	at := strings.LastIndex(url, "@") + 1
	if at == 0 {
		at = strings.Index(url, "://") + 3
	}
	end := at + strings.Index(url[at:], "/")
	w = NewProxy(t, url[at:end])
	if strings.HasPrefix(url, "mysql:") {
		url += "?ssl_mode=DISABLED" // HangAt reads the statements
	}
	return w, url[:at] + w.Listener.Addr().String() + url[end:]
}

func (w *Proxy) carry(c net.Conn) {
	defer c.Close()
	w.Mu.Lock()
	to, dead, dialsLate := w.to, w.dead, w.DialsLate
	if dead != nil && dialsLate {
		w.cuts++
	}
	w.Mu.Unlock()
	if dead != nil && dialsLate {
		<-dead
	}
	s, err := w.dial(context.Background(), to)
	if err != nil || !w.hold(c, s) {
		return
	}
	defer s.Close()
	var wg sync.WaitGroup
	wg.Go(func() { io.Copy(gatedWriter{s, w, true}, c); s.Close() })
	io.Copy(gatedWriter{c, w, false}, s)
	c.Close()
	wg.Wait()
}

// gatedWriter forwards data while the proxy does not hang.
type gatedWriter struct {
	net.Conn
	w        *Proxy
	toServer bool
}

func (g gatedWriter) Write(p []byte) (int, error) {
	g.w.Mu.Lock()
	if g.w.sprung != nil && bytes.Contains(p, []byte(g.w.trap)) {
		if g.w.skip--; g.w.skip < 0 {
			close(g.w.sprung)
			g.w.sprung, g.w.dead = nil, make(chan struct{})
		}
	}
	dead, limit, changes, inspect := g.w.dead, g.w.limit, g.w.changes, g.w.inspect
	if dead != nil {
		g.w.cuts++
	}
	g.w.Mu.Unlock()
	if dead != nil {
		<-dead
	}
	if limit != nil {
		time.Sleep(limit.ReserveN(time.Now(), len(p)).Delay())
	}
	if inspect != nil && g.toServer {
		inspect(p)
	}
	if changes != nil && g.toServer {
		p = []byte(changes.Replace(string(p)))
	}
	return g.Conn.Write(p)
}

// ReadFrom is hidden, because the kernel would copy data without these checks.
func (g gatedWriter) ReadFrom(r io.Reader) (int64, error) {
	return io.Copy(struct{ io.Writer }{g}, r)
}

func (w *Proxy) hold(c, s net.Conn) bool {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	if w.cut {
		w.cuts++
		s.Close()
		return false
	}
	w.conns[c], w.conns[s] = true, true
	return true
}

// SetCut closes all connections, or accepts connections again.
func (w *Proxy) SetCut(cut bool) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.cut = cut
	if w.dead != nil {
		close(w.dead)
		w.dead = nil
	}
	if cut {
		for c := range w.conns {
			c.Close()
			w.cuts++
		}
		clear(w.conns)
	}
}

// SlowDown limits all connections together to a number of bytes per second, until Repair.
func (w *Proxy) SlowDown(bytes int) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.limit = rate.NewLimiter(rate.Limit(bytes), 32<<10) // the buffer of io.Copy
	w.limit.AllowN(time.Now(), w.limit.Burst())
}

// Falsify replaces texts in all requests, until Repair. So a real server refuses a key. The old and the new text of a pair
// have the same length.
func (w *Proxy) Falsify(pairs ...string) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.changes = strings.NewReplacer(pairs...)
}

// OnRequest calls inspect before each message to the server.
func (w *Proxy) OnRequest(inspect func([]byte)) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.inspect = inspect
}

// Repair ends all faults.
func (w *Proxy) Repair() {
	w.SetCut(false)
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.limit, w.changes = nil, nil
}

// Redirect sends new connections to another server.
func (w *Proxy) Redirect(to string) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.to = to
}

// TakeFaultCount returns the number of affected connections since the last call.
func (w *Proxy) TakeFaultCount() int {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	n := w.cuts
	w.cuts = 0
	return n
}

// Hang stops all transfers until the next call of SetCut.
func (w *Proxy) Hang() {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.dead = make(chan struct{})
}

// HangAt stops all transfers, until the next call of SetCut, at a message that contains the text. The
// first messages with the text pass. The channel is closed when the message was blocked.
func (w *Proxy) HangAt(text string, skip int) <-chan struct{} {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.trap, w.skip, w.sprung = text, skip, make(chan struct{})
	return w.sprung
}
