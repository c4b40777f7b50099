package delivery

import (
	"math"
	"net"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// LimitUnsent makes writes to a connection of a Tracker wait while its socket has this many unsent bytes.
// Bytes on their way to the client don't count, so the limit does not slow a far client. A lower limit of the machine
// stays.
func LimitUnsent(c net.Conn, bytes int) {
	tracked, ok := BelowTLS(c).(*conn)
	if !ok {
		return
	}
	limit := int64(min(max(bytes, tracked.listener.tracker.config.MinUnsent), tracked.listener.maxUnsent))
	if tracked.maxUnsent.Swap(limit) != limit {
		Control(tracked, func(fd int) {
			_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, int(limit)) // only saves memory
		})
	}
}

// maxUnsentFile is a variable for tests.
var maxUnsentFile = "/proc/sys/net/ipv4/tcp_notsent_lowat"

const noUnsentLimit = math.MaxInt32

// readMaxUnsent returns the number of unsent bytes at which a socket takes no more, even if its send buffer has room.
func readMaxUnsent() int {
	text, _ := os.ReadFile(maxUnsentFile) // without the file, the kernel's default is the best guess
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 32)
	if err != nil || n <= 0 {
		return noUnsentLimit // the default is 2^32-1
	}
	return int(n)
}
