package loopback

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// withEachSource runs a test with the guard of this kernel, and with that of a kernel without sock_diag.
func withEachSource(t *testing.T, test func(*testing.T, *Guard)) {
	t.Run("default", func(t *testing.T) { test(t, NewGuard()) })
	t.Run("proc", func(t *testing.T) {
		g := NewGuard()
		g.find = findInProc
		test(t, g)
	})
}

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	testkit.Must(t, err)
	t.Cleanup(func() { ln.Close() })
	return ln
}

func accept(t *testing.T, ln net.Listener) net.Conn {
	t.Helper()
	conn, err := ln.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func connect(t *testing.T, ln net.Listener) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	client, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	testkit.Must(t, err)
	t.Cleanup(func() { client.Close() })
	return client, accept(t, ln)
}

func checkClient(t *testing.T, g *Guard, server net.Conn) error {
	return g.CheckClient(t.Context(), server.LocalAddr(), server.RemoteAddr())
}

func wantNoOwner(t *testing.T, what string, err error) {
	t.Helper()
	if r, ok := errors.AsType[*Refusal](err); !ok || r.Account != "" {
		t.Errorf("%s: %v", what, err)
	}
}

func TestOwnConnectionsAreAccepted(t *testing.T) {
	withEachSource(t, func(t *testing.T, g *Guard) {
		for _, address := range []string{"127.0.0.1:0", "127.0.0.9:0", "[::1]:0"} {
			ln := listen(t, address)
			client, server := connect(t, ln)
			if err := errors.Join(checkClient(t, g, server), g.CheckServer(t.Context(), addrPort(ln.Addr()))); err != nil {
				t.Errorf("%s: %v", address, err)
			}
			testkit.Must(t, client.CloseWrite())
			if err := checkClient(t, g, server); err != nil {
				t.Errorf("%s, after the client has sent all: %v", address, err)
			}
		}
	})
}

// Java connects in this way.
func TestIPv6SocketWithMappedAddressIsAccepted(t *testing.T) {
	withEachSource(t, func(t *testing.T, g *Guard) {
		ln := listen(t, "127.0.0.1:0")
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		testkit.Must(t, err)
		defer unix.Close(fd)
		to := addrPort(ln.Addr())
		err = unix.Connect(fd, &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())})
		if !errors.Is(err, unix.EINTR) {
			testkit.Must(t, err)
		}
		testkit.Must(t, checkClient(t, g, accept(t, ln)))
	})
}

func TestSocketThatIsClosedHasNoOwner(t *testing.T) {
	withEachSource(t, func(t *testing.T, g *Guard) {
		ln := listen(t, "127.0.0.1:0")
		client, server := connect(t, ln)
		testkit.Must(t, errors.Join(client.Close(), ln.Close()))
		wantNoOwner(t, "the client", checkClient(t, g, server))
		wantNoOwner(t, "the listener", g.CheckServer(t.Context(), addrPort(ln.Addr())))
	})
}

func TestListenerOnPortOfEndedConnectionIsNotItsOwner(t *testing.T) {
	withEachSource(t, func(t *testing.T, g *Guard) {
		node, other := listen(t, "127.0.0.1:0"), listen(t, "127.0.0.1:0")
		wantNoOwner(t, "the connection", g.CheckClient(t.Context(), node.Addr(), other.Addr()))
	})
}

func TestAddressesOutsideOfLoopbackAreRefused(t *testing.T) {
	g := NewGuard()
	g.find = func(_, _ netip.AddrPort) (socket, error) { return socket{inode: 1}, nil }
	far := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}
	wantNoOwner(t, "another machine", g.CheckClient(t.Context(), far, far))
	wantNoOwner(t, "no addresses", g.CheckClient(t.Context(), nil, &net.UnixAddr{}))
}

func TestFailureOfKernelIsNeitherAccessNorRefusal(t *testing.T) {
	g := NewGuard()
	g.find = func(_, _ netip.AddrPort) (socket, error) { return socket{}, os.ErrPermission }
	if err := g.CheckServer(t.Context(), netip.MustParseAddrPort("127.0.0.1:1")); !errors.Is(err, os.ErrPermission) {
		t.Error(err)
	}
}
