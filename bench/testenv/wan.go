package testenv

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// Link contains the properties of the connections between sites.
type Link struct {
	Delay time.Duration // one way
	Loss  float64       // fraction of lost packets, 0 to 1
	Rate  int64         // bytes per second; 0 for no limit
}

const (
	wanMTU = 1400
	// The queue of a link holds the data of queueTime at its rate. Further packets are lost,
	// as in a router.
	queueTime    = 200 * time.Millisecond
	queuePackets = 1 << 15
)

// WAN connects sites by slow and lossy links that can be interrupted. The packets pass
// through this process, because many kernels on which the tests run have no netem.
type WAN struct {
	t     testing.TB
	sites []*Site
	done  chan struct{}
	tasks sync.WaitGroup

	mu           sync.Mutex
	link         Link
	losses       *rand.Rand
	disconnected map[string]bool
	blocked      map[string]bool // sites that accept no connections from other sites

	Lost, Dropped, Refused atomic.Int64 // packets lost by chance or by a full queue, dropped by Disconnect, refused by BlockInbound
}

// NewWAN creates sites with links that have no delay. They exist until the end of the test.
// The test is skipped if it does not run as root.
func NewWAN(t testing.TB, sites ...string) *WAN {
	t.Helper()
	needServers(t, "network namespaces")
	if os.Geteuid() != 0 {
		skipWithout(t, "network namespaces need root")
	}
	NeedFile(t, "/dev/net/tun")
	w := &WAN{t: t, done: make(chan struct{}), disconnected: map[string]bool{}, blocked: map[string]bool{}}
	w.losses = testkit.Rand(t)
	t.Cleanup(w.close)
	for i, name := range sites {
		w.sites = append(w.sites, w.newSite(name, netip.AddrFrom4([4]byte{10, 213, 0, byte(i + 1)})))
	}
	for _, from := range w.sites {
		to := map[netip.Addr]*pipe{}
		for _, s := range w.sites {
			if s != from {
				p := &pipe{to: s, queue: make(chan packet, queuePackets)}
				to[s.ip] = p
				w.tasks.Go(func() { p.run(w.done) })
			}
		}
		w.tasks.Go(func() { w.route(from, to) })
	}
	return w
}

func (w *WAN) close() {
	close(w.done)
	for _, s := range w.sites {
		s.tun.Close()
	}
	w.tasks.Wait()
	for _, s := range w.sites {
		s.net.Close()
	}
}

// Set changes the properties of all links.
func (w *WAN) Set(l Link) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.link = l
}

// Disconnect disconnects a site from all others.
func (w *WAN) Disconnect(s *Site) { w.setState(w.disconnected, s, true) }

// Reconnect connects a site again.
func (w *WAN) Reconnect(s *Site) { w.setState(w.disconnected, s, false) }

// BlockInbound simulates a firewall in front of a site. Only connections from the site to
// others are possible, and no UDP.
func (w *WAN) BlockInbound(s *Site) { w.setState(w.blocked, s, true) }

func (w *WAN) setState(set map[string]bool, s *Site, to bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	set[s.Name] = to
}

type packet struct {
	b  []byte
	at time.Time
}

// pipe transfers packets from one site to another.
type pipe struct {
	to     *Site
	queue  chan packet
	freeAt time.Time // time at which the queue is empty
}

// run delivers each packet at its time.
func (p *pipe) run(done chan struct{}) {
	for {
		select {
		case <-done:
			return
		case k := <-p.queue:
			time.Sleep(time.Until(k.at))
			_, _ = p.to.tun.Write(k.b) // packets may be lost
		}
	}
}

// route forwards the packets of a site until its interface is closed.
func (w *WAN) route(from *Site, to map[netip.Addr]*pipe) {
	buf := make([]byte, 1<<16)
	for {
		n, err := from.tun.Read(buf)
		if err != nil {
			return
		}
		b := buf[:n]
		if n < 20 || b[0]>>4 != 4 {
			continue
		}
		p := to[netip.AddrFrom4([4]byte(b[16:20]))]
		if p == nil {
			continue
		}
		if at, ok := w.schedule(from, p, b); ok {
			select {
			case p.queue <- packet{append([]byte(nil), b...), at}:
			default:
				w.Lost.Add(1)
			}
		}
	}
}

// schedule returns the arrival time of a packet. ok is false if the packet is lost.
func (w *WAN) schedule(from *Site, p *pipe, b []byte) (at time.Time, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l, now := w.link, time.Now()
	switch {
	case w.disconnected[from.Name] || w.disconnected[p.to.Name]:
		w.Dropped.Add(1)
		return at, false
	case w.blocked[p.to.Name] && opensConnection(b), w.blocked[from.Name] && b[9] == udp:
		w.Refused.Add(1)
		return at, false
	case w.losses.Float64() < l.Loss:
		w.Lost.Add(1)
		return at, false
	case l.Rate == 0:
		return now.Add(l.Delay), true
	}
	if p.freeAt.Before(now) {
		p.freeAt = now
	}
	if p.freeAt.Sub(now) > queueTime {
		w.Lost.Add(1)
		return at, false
	}
	p.freeAt = p.freeAt.Add(time.Duration(int64(len(b)) * int64(time.Second) / l.Rate))
	return p.freeAt.Add(l.Delay), true
}

const (
	tcp = 6
	udp = 17
)

// opensConnection reports whether a packet opens a TCP connection or is not TCP.
func opensConnection(b []byte) bool {
	head := int(b[0]&0xf) * 4
	fragment := binary.BigEndian.Uint16(b[6:])&0x1fff != 0
	if b[9] != tcp || fragment || len(b) < head+14 {
		return b[9] != tcp
	}
	const syn, ack = 2, 16
	return b[head+13]&(syn|ack) == syn
}

func (w *WAN) newSite(name string, ip netip.Addr) *Site {
	ns, err := NewNamespace()
	check(w.t, err)
	s := &Site{w: w, Name: name, IP: ip.String(), ip: ip, net: ns}
	check(w.t, ns.Do(func() (err error) {
		if s.tun, err = openTUN(wanDevice); err != nil {
			return err
		}
		return configureInterface(wanDevice, ip, wanMTU)
	}))
	return s
}
