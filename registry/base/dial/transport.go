package dial

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Transport is an HTTP transport that follows a server to its new address. Probes and steady traffic keep a connection
// open for ever, so the idle limit does not do that.
//
// While requests arrive, Transport repeats the lookups for its open connections. When the address of a connection has
// gone, later requests use a new pool of connections. Running requests finish. No request waits for these lookups, and
// a failed lookup changes nothing.
type Transport struct {
	// Template has the settings of each pool. It must not change after the first request.
	Template *http.Transport

	interval, settleTime time.Duration

	mu   sync.Mutex
	pool *pool // nil: the next request creates it
}

// pool is one copy of the template. Transport.mu guards servers.
type pool struct {
	transport *http.Transport
	servers   map[string]*server // by the name that was dialled, which may be that of a proxy
}

// NewTransport returns a transport with the settings of template.
func NewTransport(template *http.Transport) *Transport {
	return &Transport{Template: template, interval: recheckInterval, settleTime: settleTime}
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.mu.Lock()
	if t.pool == nil {
		t.pool = t.newPool()
	}
	p := t.pool
	for host, s := range p.servers {
		if !s.isAsking && time.Since(s.asked) >= t.interval {
			t.startLookupLocked(p, host)
		}
	}
	t.mu.Unlock()
	return p.transport.RoundTrip(r)
}

// CloseIdleConnections implements the method that http.Client looks for.
func (t *Transport) CloseIdleConnections() {
	t.mu.Lock()
	p := t.pool
	t.mu.Unlock()
	if p != nil {
		p.transport.CloseIdleConnections()
	}
}

func (t *Transport) newPool() *pool {
	p := &pool{transport: t.Template.Clone(), servers: map[string]*server{}}
	open := t.Template.DialContext
	if open == nil { // a dialer turns HTTP/2 off, although Clone may have copied its offer
		open, p.transport.ForceAttemptHTTP2 = Dialer{}.DialContext, t.Template.TLSNextProto["h2"] != nil
	}
	p.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := open(ctx, network, address)
		if tcp, ok := c.(*net.TCPConn); ok {
			t.watch(p, address, tcp)
		}
		return c, err
	}
	return p
}

func (t *Transport) watch(p *pool, address string, c *net.TCPConn) {
	host, _, _ := net.SplitHostPort(address) // the dialer has accepted the address
	remote, ok := c.RemoteAddr().(*net.TCPAddr)
	if _, err := netip.ParseAddr(host); err == nil || !ok {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.servers[host] == nil {
		p.servers[host] = &server{asked: time.Now(), seen: map[netip.Addr]time.Time{}}
	}
	s := p.servers[host]
	s.connections = append(s.connections, connection{c, plainAddress(remote.AddrPort().Addr()), time.Now()})
}

// startLookupLocked does not use Lookup, because the names in users' URLs must not become problems of the node.
// The lookup outlives the request by at most lookupTimeout.
func (t *Transport) startLookupLocked(p *pool, host string) {
	s, resolver := p.servers[host], net.DefaultResolver
	s.connections = slices.DeleteFunc(s.connections, connection.isClosed)
	if len(s.connections) == 0 {
		delete(p.servers, host)
		return
	}
	s.isAsking, s.asked = true, time.Now()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		ips, err := resolver.LookupNetIP(ctx, "ip", host)
		t.mu.Lock()
		s.isAsking = false
		//mutate:replace TestBusyConnectionEndsOnlyWithItsAddress err == nil => (err == nil || true)
		hasMoved := err == nil && s.noteAnswer(ips, t.settleTime)
		if hasMoved && t.pool == p {
			t.pool = nil
		}
		t.mu.Unlock()
		if hasMoved {
			p.transport.CloseIdleConnections() // also closes the connections that become idle later
		}
	}()
}
