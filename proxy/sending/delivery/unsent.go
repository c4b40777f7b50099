package delivery

import (
	"math"
	"net"
	"os"
	"slices"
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

// backlogChecks is the number of sockets that Backlog looks at. Each response adds at most one, so outdated entries go.
const backlogChecks = 4

// NoteBacklog adds a connection to Backlog, after the last write of a response.
func NoteBacklog(c net.Conn) {
	if tracked, ok := BelowTLS(c).(*conn); ok {
		t := tracked.listener.tracker
		t.mu.Lock()
		defer t.mu.Unlock()
		if _, isOpen := t.flows[tracked.flow]; isOpen {
			t.backlog[tracked.flow] = struct{}{}
		}
	}
}

// Backlog estimates how many sockets in the Tracker of c still have unsent bytes of a finished response. A small
// response fits into its socket at once, and takes memory there until the client reads it.
func Backlog(c net.Conn) int {
	tracked, ok := BelowTLS(c).(*conn)
	if !ok {
		return 0
	}
	t := tracked.listener.tracker
	some := make([]*flow, 0, backlogChecks)
	t.mu.Lock()
	for f := range t.backlog { // begins at a random entry
		if some = append(some, f); len(some) == backlogChecks {
			break
		}
	}
	t.mu.Unlock()
	some = slices.DeleteFunc(some, (*flow).hasUnsent)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range some {
		delete(t.backlog, f)
	}
	return len(t.backlog)
}

func (f *flow) hasUnsent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := TCPInfo(f.fd)
	return err == nil && info.Notsent_bytes > 0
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
