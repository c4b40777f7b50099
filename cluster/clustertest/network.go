package clustertest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/transport"
)

// Network connects real peer clients and servers by connections in memory. It works in a
// bubble of testing/synctest, because it uses neither sockets nor other clocks.
type Network struct {
	// MaxRequests limits each kind of request for data from a new client to one node. 0: the defaults.
	MaxRequests int

	geometry chunk.Geometry

	mu      sync.Mutex
	clients []*transport.Client
	servers map[string]*server
	faults  map[route]Faults
	conns   map[*conn]struct{}
}

// route is a pair of node ids.
type route struct{ from, to string }

// Faults of the connections from one node to another. The zero value has none.
type Faults struct {
	Down     bool  // connections fail
	Silent   bool  // all data is lost without an error
	CutAfter int64 // a new connection fails after it has received this number of bytes; 0: never
	Flip     bool  // new connections change one bit in each large read
}

// NewNetwork returns a network without nodes. The caller must call Close.
func NewNetwork(g chunk.Geometry) *Network {
	return &Network{geometry: g, servers: map[string]*server{}, faults: map[route]Faults{}, conns: map[*conn]struct{}{}}
}

// Client returns a client that sends requests as the given node. It finds a server by
// placement.Node.Peer, which must be the id of the node.
func (n *Network) Client(id string) *transport.Client {
	c := transport.NewClient(transport.ClientConfig{
		Self: id, Log: slog.New(slog.DiscardHandler),
		MaxZoneRequests: n.MaxRequests, MaxHomeRequests: n.MaxRequests, MaxResidentRequests: n.MaxRequests,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) { return n.dial(ctx, route{id, address}) },
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clients = append(n.clients, c)
	return c
}

// Serve starts the server of a node, after it has stopped the previous one. inventory may be
// nil, as on a node of an earlier version.
func (n *Network) Serve(id string, local transport.LocalCache, inventory transport.Inventory) {
	n.Stop(id)
	s := &server{incoming: make(chan net.Conn), closed: make(chan struct{})}
	s.Server = transport.NewServer(transport.ServerConfig{Node: id, Geometry: n.geometry, Local: local, Inventory: inventory, Log: slog.New(slog.DiscardHandler)})
	n.mu.Lock()
	n.servers[id] = s
	n.mu.Unlock()
	go s.Serve(s) //nolint:errcheck // the listener returns no error except net.ErrClosed
}

// Stop stops the server of a node and cuts its connections, as if the node had failed.
func (n *Network) Stop(id string) {
	n.mu.Lock()
	s := n.servers[id]
	delete(n.servers, id)
	n.mu.Unlock()
	if s != nil {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // don't wait for running requests
		_ = s.Shutdown(ctx)
	}
}

// Close closes all clients and servers.
func (n *Network) Close() {
	for _, c := range n.clients {
		c.Close()
	}
	for id := range n.servers {
		n.Stop(id)
	}
}

// SetFaults replaces the faults of the connections from one node to another.
func (n *Network) SetFaults(from, to string, f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults[route{from, to}] = f
	for c := range n.conns {
		if c.route == (route{from, to}) {
			if f.Down {
				c.Conn.Close()
			}
			if f.Silent {
				c.silent.Store(true)
			}
		}
	}
}

func (n *Network) dial(ctx context.Context, r route) (net.Conn, error) {
	n.mu.Lock()
	s, f := n.servers[r.to], n.faults[r]
	n.mu.Unlock()
	switch {
	case f.Silent:
		<-ctx.Done()
		return nil, ctx.Err()
	case s == nil || f.Down:
		return nil, errRefused
	}
	local, remote := net.Pipe()
	select {
	case s.incoming <- remote:
	case <-s.closed:
		return nil, errRefused
	}
	c := &conn{Conn: local, network: n, route: r, faults: f}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[c] = struct{}{}
	return c, nil
}

var errRefused = errors.New("connection refused")

// server is a peer server and its listener.
type server struct {
	*transport.Server
	incoming chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (s *server) Accept() (net.Conn, error) {
	select {
	case c := <-s.incoming:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *server) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

func (*server) Addr() net.Addr { return &net.UnixAddr{Name: "memory", Net: "pipe"} }

// conn is the client's end of a connection.
type conn struct {
	net.Conn
	network  *Network
	route    route
	faults   Faults
	silent   atomic.Bool
	received int64
}

// largeRead is more than the headers and short answers of the peer protocol.
const largeRead = 4 << 10

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for err == nil && c.silent.Load() {
		n, err = c.Conn.Read(b)
	}
	c.received += int64(n)
	if c.faults.CutAfter > 0 && c.received > c.faults.CutAfter {
		c.Close()
		return 0, errors.New("connection reset")
	}
	if c.faults.Flip && n > largeRead {
		b[n/2] ^= 1
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	delete(c.network.conns, c)
	c.network.mu.Unlock()
	return c.Conn.Close()
}
