package membership

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// lossyNetwork is an in-memory network for testing/synctest. It drops, duplicates, delays
// and reorders packets, delays streams, and can be partitioned.
type lossyNetwork struct {
	drop, duplicate float64       // probability for each packet
	maxDelay        time.Duration // of a message

	mu         sync.Mutex
	rnd        *rand.Rand
	transports map[string]*lossyTransport // by address
	sides      map[string]int             // side of each address; messages stay within a side
	count      struct{ packets, dropped, doubled, cut, dials int }
}

func newLossyNetwork(seed, stream uint64) *lossyNetwork {
	return &lossyNetwork{
		drop: 0.05, duplicate: 0.02, maxDelay: 20 * time.Millisecond,
		rnd: rand.New(rand.NewPCG(seed, stream)), transports: map[string]*lossyTransport{},
	}
}

// lossyTransport connects one node to the network.
type lossyTransport struct {
	net     *lossyNetwork
	address string
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

var _ memberlist.NodeAwareTransport = (*lossyTransport)(nil)

// attach returns a transport for an address. It replaces the previous one.
func (l *lossyNetwork) attach(address string) *lossyTransport {
	p := &lossyTransport{net: l, address: address, packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 256), closed: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.transports[address] = p
	return p
}

// setPartition assigns addresses to sides. Addresses without an entry are on side 0.
func (l *lossyNetwork) setPartition(side map[string]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sides = side
}

// route returns the transport at an address, or nil; whether a partition separates the
// addresses; and the delay of a message.
func (l *lossyNetwork) route(from, to string) (p *lossyTransport, cut bool, late time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.transports[to], l.sides[from] != l.sides[to], time.Duration(l.rnd.Int64N(int64(l.maxDelay)) + 1)
}

// copies decides how many copies of a packet arrive.
func (l *lossyNetwork) copies(cut bool) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count.packets++
	switch x := l.rnd.Float64(); {
	case cut:
		l.count.cut++
		return 0
	case x < l.drop:
		l.count.dropped++
		return 0
	case x < l.drop+l.duplicate:
		l.count.doubled++
		return 2
	}
	return 1
}

func (p *lossyTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := netip.MustParseAddrPort(p.address)
	return a.Addr().AsSlice(), int(a.Port()), nil
}

func (p *lossyTransport) WriteTo(b []byte, to string) (time.Time, error) {
	return p.WriteToAddress(b, memberlist.Address{Addr: to})
}

func (p *lossyTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	now := time.Now()
	_, cut, _ := p.net.route(p.address, a.Addr)
	for range p.net.copies(cut) {
		_, _, late := p.net.route(p.address, a.Addr)
		packet := &memberlist.Packet{Buf: append([]byte(nil), b...), From: lossyAddress(p.address)}
		time.AfterFunc(late, func() {
			to, cut, _ := p.net.route(p.address, a.Addr)
			if to == nil || cut {
				return
			}
			packet.Timestamp = time.Now()
			select {
			case to.packets <- packet:
			case <-to.closed:
			default: // drop it, like a socket with a full buffer
			}
		})
	}
	return now, nil
}

func (p *lossyTransport) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *lossyTransport) StreamCh() <-chan net.Conn           { return p.streams }

func (p *lossyTransport) DialTimeout(to string, d time.Duration) (net.Conn, error) {
	return p.DialAddressTimeout(memberlist.Address{Addr: to}, d)
}

// DialAddressTimeout runs into the timeout across a partition, and fails at once if no node
// has the address.
func (p *lossyTransport) DialAddressTimeout(a memberlist.Address, d time.Duration) (net.Conn, error) {
	p.net.mu.Lock()
	p.net.count.dials++
	p.net.mu.Unlock()
	to, cut, late := p.net.route(p.address, a.Addr)
	if cut {
		time.Sleep(d)
		return nil, os.ErrDeadlineExceeded
	}
	time.Sleep(2 * late)
	if to == nil {
		return nil, errors.New("connection refused")
	}
	here, there := newLossyConns(p.net, p.address, a.Addr, late)
	select {
	case to.streams <- there:
		return here, nil
	case <-to.closed:
		return nil, errors.New("connection refused")
	}
}

func (p *lossyTransport) Shutdown() error {
	p.once.Do(func() { close(p.closed) })
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.net.transports[p.address] == p {
		delete(p.net.transports, p.address)
	}
	return nil
}

type lossyAddress string

func (lossyAddress) Network() string  { return "lossy" }
func (a lossyAddress) String() string { return string(a) }

// lossyConn is one end of a stream. Its buffer lets Write return before the other end reads.
type lossyConn struct {
	net           *lossyNetwork
	local, remote string
	delay         time.Duration
	out, in       chan segment
	unread        []byte

	closed, remoteClosed chan struct{}
	once                 sync.Once
	mu                   sync.Mutex
	deadline             time.Time
}

// segment is data with its time of arrival.
type segment struct {
	data    []byte
	arrival time.Time
}

func newLossyConns(l *lossyNetwork, a, b string, late time.Duration) (*lossyConn, *lossyConn) {
	out, in, here, there := make(chan segment, 1024), make(chan segment, 1024), make(chan struct{}), make(chan struct{})
	return &lossyConn{net: l, local: a, remote: b, delay: late, out: out, in: in, closed: here, remoteClosed: there},
		&lossyConn{net: l, local: b, remote: a, delay: late, out: in, in: out, closed: there, remoteClosed: here}
}

func (p *lossyConn) deadlineTimer() <-chan time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deadline.IsZero() {
		return nil
	}
	return time.After(time.Until(p.deadline))
}

func (p *lossyConn) Read(b []byte) (int, error) {
	end := p.deadlineTimer()
	for len(p.unread) == 0 {
		var r segment
		select {
		case r = <-p.in:
		default:
			select {
			case r = <-p.in:
			case <-p.remoteClosed:
				select {
				case r = <-p.in: // data that arrived before the other end closed
				default:
					return 0, io.EOF
				}
			case <-p.closed:
				return 0, net.ErrClosed
			case <-end:
				return 0, os.ErrDeadlineExceeded
			}
		}
		select {
		case <-time.After(time.Until(r.arrival)):
			p.unread = r.data
		case <-end:
			return 0, os.ErrDeadlineExceeded
		}
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

// Write loses the data during a partition.
func (p *lossyConn) Write(b []byte) (int, error) {
	_, cut, _ := p.net.route(p.local, p.remote)
	if cut {
		return len(b), nil
	}
	select {
	case p.out <- segment{append([]byte(nil), b...), time.Now().Add(p.delay)}:
		return len(b), nil
	case <-p.remoteClosed:
		return 0, errors.New("broken pipe")
	case <-p.closed:
		return 0, net.ErrClosed
	}
}

func (p *lossyConn) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *lossyConn) LocalAddr() net.Addr  { return lossyAddress(p.local) }
func (p *lossyConn) RemoteAddr() net.Addr { return lossyAddress(p.remote) }

func (p *lossyConn) SetDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deadline = t
	return nil
}
func (p *lossyConn) SetReadDeadline(t time.Time) error  { return p.SetDeadline(t) }
func (p *lossyConn) SetWriteDeadline(t time.Time) error { return p.SetDeadline(t) }
