package testenv

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
)

const wanDevice = "wan0"

// Site is a network namespace that is connected to a WAN. Processes in the site reach each
// other over its loopback interface and its address.
type Site struct {
	w    *WAN
	Name string
	IP   string
	ip   netip.Addr
	net  *Namespace
	tun  *os.File

	ports atomic.Int32 // number of ports in use
}

// Traffic returns the number of bytes that the site has received and sent over the WAN,
// including packet headers.
func (s *Site) Traffic() (in, out int64) {
	s.w.t.Helper()
	in, out, err := s.net.traffic(wanDevice)
	check(s.w.t, err)
	return in, out
}

// NewGlimpse prepares a node in the site but does not start it. Its fields API and Ops are addresses that the test can
// reach.
func (s *Site) NewGlimpse(t testing.TB, sets ...string) *Node {
	t.Helper()
	n := NewGlimpse(t, sets...)
	n.moveTo(s.net)
	return n
}

// Isolate gives a node that has not started its own network, with only a loopback interface. The test still reaches API and Ops.
func (n *Node) Isolate() *Namespace {
	n.t.Helper()
	needServers(n.t, "network namespaces")
	if os.Geteuid() != 0 {
		skipWithout(n.t, "network namespaces need root")
	}
	ns := newTestNamespace(n.t)
	n.moveTo(ns)
	return ns
}

func (n *Node) moveTo(ns *Namespace) {
	n.runIn = ns.Do
	ns.forwardInto(n.t, n.API)
	ns.forwardInto(n.t, n.Ops)
}

// forwardInto forwards a free address of the test's loopback interface to the same address in the namespace.
func (n *Namespace) forwardInto(t testing.TB, addr string) {
	t.Helper()
	Forward(t, listen(t, addr), func(ctx context.Context) (net.Conn, error) { return n.Dial(ctx, addr) }, copyAll)
}

// Do calls fn in the site. The programs that fn starts run there.
func (s *Site) Do(fn func()) {
	s.w.t.Helper()
	check(s.w.t, s.net.Do(func() error { fn(); return nil }))
}

// NewCeph starts a cluster in the site, with further pools. All sites reach it, but the test must call its methods in Do.
func (s *Site) NewCeph(t testing.TB, pools ...string) (c *CephCluster) {
	t.Helper()
	s.Do(func() {
		c = newCephAt(t, s.NewAddress(), s.NewAddress())
		for _, pool := range pools {
			c.NewPool(t, pool)
		}
	})
	return c
}

// StartGlance starts NewestGlance in the site. The test reaches it at its Addr, and all sites at url. Its workers
// have threads and wait long for a client, so that downloads over the WAN neither fail nor block other requests.
func (s *Site) StartGlance(t testing.TB, dsn string, further ...string) (g *GlanceServer, url string) {
	t.Helper()
	addr := s.NewAddress()
	s.Do(func() {
		g = NewestGlance.launch(t, dsn, t.TempDir(), further,
			"--http-socket", addr, "--processes", strconv.Itoa(runtime.NumCPU()), "--threads", "16", "--socket-timeout", "600")
	})
	s.net.forwardInto(t, g.Addr)
	check(t, g.p.waitUntilReady(g.URL("/versions")))
	return g, "http://" + addr
}

// Expose makes a server on the test's loopback interface available in the site and returns
// its address there.
func (s *Site) Expose(t testing.TB, addr string) string {
	t.Helper()
	var l net.Listener
	check(t, s.net.Do(func() error { l = listen(t, s.IP+":0"); return nil }))
	Forward(t, l, func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", addr) }, copyAll)
	return l.Addr().String()
}

// Dial connects to an address from within the site.
func (s *Site) Dial(ctx context.Context, addr string) (c net.Conn, err error) {
	return s.net.Dial(ctx, addr)
}

// NewAddress returns an unused address of the site.
func (s *Site) NewAddress() string { return fmt.Sprint(s.IP, ":", 10_000+s.ports.Add(1)) }

func listen(t testing.TB, addr string) net.Listener {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", addr)
	check(t, err)
	return l
}

// Transfer copies data in one direction of a connection until one side closes it.
type Transfer func(ctx context.Context, to, from net.Conn, fromServer bool) error

func copyAll(_ context.Context, to, from net.Conn, _ bool) error {
	_, err := io.Copy(to, from)
	return err
}

// Forward accepts connections and forwards each of them to a new connection of dial, until
// the end of the test or a call of stop.
func Forward(t testing.TB, l net.Listener, dial func(context.Context) (net.Conn, error), transfer Transfer) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	stop = func() {
		cancel()
		l.Close()
		all.Wait()
	}
	t.Cleanup(stop)
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { connectPair(ctx, c, dial, transfer) })
		}
	})
	return stop
}

func connectPair(ctx context.Context, client net.Conn, dial func(context.Context) (net.Conn, error), transfer Transfer) {
	defer client.Close()
	server, err := dial(ctx)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { client.Close(); server.Close() })()
	var both sync.WaitGroup
	for _, fromServer := range []bool{true, false} {
		to, from := server, client
		if fromServer {
			to, from = client, server
		}
		both.Go(func() {
			if transfer(ctx, to, from, fromServer) == nil {
				_ = to.(*net.TCPConn).CloseWrite()
				return
			}
			client.Close()
			server.Close()
		})
	}
	both.Wait()
}
