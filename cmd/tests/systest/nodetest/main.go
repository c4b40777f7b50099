package nodetest

import (
	"context"
	"errors"
	"flag"
	"net"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
)

// Main runs the tests of a folder, and stops their shared servers.
func Main(m *testing.M) {
	// The tests wait for other processes most of the time, but several folders share the machine. The flag -parallel
	// overrides the number.
	if err := flag.Set("test.parallel", strconv.Itoa(runtime.GOMAXPROCS(0)+1)); err != nil {
		panic(err)
	}
	testenv.ClearSettings(testenv.TestVariables...)
	http.DefaultTransport.(*http.Transport).DialContext = DialWithFixedBuffer
	code := m.Run()
	testenv.Stop()
	os.Exit(code)
}

// DialWithFixedBuffer keeps a node at most a few MiB ahead of the test that reads a download. Otherwise Linux may enlarge
// the receive buffer to 32 MiB, and the node ends a download that the test wants to keep running.
func DialWithFixedBuffer(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
		closed := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 512<<10) })
		return errors.Join(closed, err)
	}}
	return d.DialContext(ctx, network, addr)
}
