package delivery

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// flow counts the bytes of one socket, also while the Tracker keeps the socket.
type flow struct {
	tracker *Tracker
	to      netip.Addr

	mu      sync.Mutex // keeps fd open during a count
	fd      int        // -1 after the end
	counted int64
}

func (t *Tracker) addFlow(c *net.TCPConn) *flow {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	f := &flow{tracker: t, to: remote.AddrPort().Addr(), fd: -1}
	Control(c, func(fd int) { f.fd = fd })
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flows[f] = struct{}{}
	return f
}

// moveTo continues with another descriptor of the socket, or ends with -1. Call it before the former descriptor is closed.
func (f *flow) moveTo(fd int) {
	f.count()
	f.mu.Lock()
	if f.fd >= 0 {
		f.fd = fd
	}
	f.mu.Unlock()
	if fd < 0 {
		f.tracker.mu.Lock()
		defer f.tracker.mu.Unlock()
		delete(f.tracker.flows, f)
		delete(f.tracker.backlog, f)
	}
}

// count adds the newly delivered bytes to the Tracker, and reports whether further bytes wait for the network.
func (f *flow) count() (waits bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := TCPInfo(f.fd)
	if err != nil {
		return false
	}
	// The packets after a lost one have used the link too.
	delivered := max(f.counted, int64(info.Bytes_acked)+int64(info.Sacked)*int64(info.Snd_mss))
	f.tracker.delivered.Add(delivered - f.counted)
	f.counted = delivered
	// No packet is on its way to a receiver that does not read. A receiver that is gone causes timeouts.
	return info.Notsent_bytes > 0 && info.Unacked > 0 && info.Retransmits == 0
}

// Traffic returns the bytes that all receivers have got since the start, and the number of machines whose data waits for the
// network now. It makes one system call for each connection.
func (t *Tracker) Traffic() (delivered int64, waiting int) {
	t.mu.Lock()
	flows := slices.Collect(maps.Keys(t.flows))
	t.mu.Unlock()
	machines := map[netip.Addr]bool{}
	for _, f := range flows {
		if f.count() {
			machines[f.to] = true
		}
	}
	return t.delivered.Load(), len(machines)
}
