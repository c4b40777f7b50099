package dial

import (
	"maps"
	"net"
	"net/netip"
	"time"
)

// Many names rotate among their addresses, so one answer without an address proves nothing. An address has gone when
// the answers of settleTime have contained neither this address nor a new one. A large service has new addresses all
// the time, and there an address has gone after longestAbsence.
const settleTime, longestAbsence = time.Minute, 15 * time.Minute

// server has the connections to one name, and the recent answers for this name.
type server struct {
	connections []connection
	asked       time.Time // the start of the last lookup
	isAsking    bool
	seen        map[netip.Addr]time.Time // the last answer with each recent address
	changed     time.Time                // the last answer with a new address
}

type connection struct {
	tcp       *net.TCPConn
	address   netip.Addr
	confirmed time.Time // the last answer with the address
}

func (c connection) isClosed() bool {
	raw, err := c.tcp.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

func plainAddress(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

// noteAnswer reports whether the address of a connection has gone.
func (s *server) noteAnswer(ips []netip.Addr, settleTime time.Duration) (hasMoved bool) {
	now := time.Now()
	for _, ip := range ips {
		if s.seen[plainAddress(ip)].IsZero() {
			s.changed = now
		}
		s.seen[plainAddress(ip)] = now
	}
	maps.DeleteFunc(s.seen, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > settleTime })
	for i := range s.connections {
		c := &s.connections[i]
		if s.seen[c.address].Equal(now) {
			c.confirmed = now
		}
		absence := now.Sub(c.confirmed)
		//mutate:replace TestAddressGoesAfterMoveButNotInRotation min(absence, now.Sub(s.changed)) => absence
		hasMoved = hasMoved || min(absence, now.Sub(s.changed)) > settleTime || absence > longestAbsence
	}
	return hasMoved
}
