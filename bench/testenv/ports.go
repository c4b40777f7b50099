package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
)

// ports contains the ports that this process has received, with the sockets that reserve them. The
// garbage collector would close sockets that nobody uses.
var ports sync.Map

// FreePort returns a port that is free for TCP and UDP. Until this process ends, no other call returns
// it, also not in the tests of other packages.
func FreePort() (int, error) {
	var last error
	for range 1000 {
		port := 10_000 + rand.IntN(22_000) // below the ports that Linux gives to outgoing connections
		// The server of this port may start later, or stop for a while. So a socket without a file
		// reserves the port.
		reserved, err := net.Listen("unix", fmt.Sprintf("@glimpse-test-port-%d", port))
		if err != nil {
			last = err
			continue
		}
		if last = checkFree(fmt.Sprintf("127.0.0.1:%d", port)); last != nil {
			reserved.Close()
			continue
		}
		ports.Store(port, reserved)
		return port, nil
	}
	return 0, fmt.Errorf("no free port: %w", last)
}

// FreeAddress returns a loopback address with a FreePort. Until the test starts a server there, the address refuses connections.
// The address of a closed server does not: another process can get that port.
func FreeAddress(t testing.TB) string {
	t.Helper()
	port, err := FreePort()
	check(t, err)
	return fmt.Sprintf("127.0.0.1:%d", port)
}

func checkFree(address string) error {
	// A child that starts meanwhile would keep the port until it has executed its program.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", address) // for the gossip
	if err != nil {
		return err
	}
	return u.Close()
}
