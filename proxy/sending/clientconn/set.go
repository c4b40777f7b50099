package clientconn

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/image"
)

// ExtraConnections may be open beyond the limit, for a complete 503 response. fasthttp closes further ones without
// reading a request, and a client that is sending may see only a connection reset.
const ExtraConnections = 256

var errTooManyConnections = image.Errorf(image.Unavailable, "This node has too many connections. Try again later.")

// Set tracks the open connections of clients.
type Set struct {
	limit     int
	quietTime time.Duration
	log       *slog.Logger

	ctx           context.Context // see Context
	cutRequests   context.CancelFunc
	accepting     context.Context // ends when Drain begins
	stopAccepting context.CancelFunc
	lingering     atomic.Int64 // connections in a lingering close

	mu          sync.Mutex
	open        map[net.Conn]connState
	listeners   int       // running calls of Serve, which can add connections
	lastWarning time.Time // time of the last log entry about the limit
}

type connState struct {
	beyondLimit bool
	used        bool      // the client has begun a request
	idleSince   time.Time // zero during a request
}

// NewSet returns a set for limit connections. Drain and MakeRoom close a connection only after quietTime without a
// request.
func NewSet(limit int, quietTime time.Duration, log *slog.Logger) *Set {
	c := &Set{limit: limit, quietTime: quietTime, log: log, open: map[net.Conn]connState{}}
	c.ctx, c.cutRequests = context.WithCancel(context.Background())
	c.accepting, c.stopAccepting = context.WithCancel(c.ctx)
	return c
}

// Context returns the context for all requests, which ends when Drain stops waiting for them.
func (c *Set) Context() context.Context { return c.ctx }

// Add notes a new connection. At the limit, Add ends idle connections.
func (c *Set) Add(conn net.Conn) {
	beyond := !c.findRoom()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[conn] = connState{beyondLimit: beyond, idleSince: time.Now()}
	if beyond && time.Since(c.lastWarning) > time.Minute {
		c.lastWarning = time.Now()
		c.log.Warn("limits.max_connections is reached: requests on new connections get 503", "max_connections", c.limit)
	}
}

// SetActive notes that a request has begun. The caller must set a new read deadline afterwards.
func (c *Set) SetActive(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[conn] = connState{beyondLimit: c.open[conn].beyondLimit, used: true}
}

// SetIdle notes that a response has ended.
func (c *Set) SetIdle(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[conn] = connState{beyondLimit: c.open[conn].beyondLimit, used: true, idleSince: time.Now()}
}

// Remove forgets a closed connection.
func (c *Set) Remove(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, conn)
}

// findRoom reports whether a new connection is within the limit, if necessary in place of idle ones.
func (c *Set) findRoom() bool {
	c.mu.Lock()
	surplus := len(c.open) - c.limit
	c.mu.Unlock()
	if surplus < 0 {
		return true
	}
	ended, _ := c.MakeRoom()
	if ended > 0 && surplus >= ExtraConnections {
		time.Sleep(closeCheckInterval) // fasthttp needs the worker of an ended connection
	}
	return ended > surplus
}

const (
	// roomShare is the part of all connections that one search ends, so that few new connections need a search.
	roomShare = 16
	// firstRequestFactor gives a new connection more time, because its handshake may lose packets.
	firstRequestFactor = 3
)

// MakeRoom ends the connections that have been idle for the longest time, and at least for quietTime. Package delivery
// still sends their last bytes.
func (c *Set) MakeRoom() (ended int, hasIdle bool) {
	var idle []net.Conn
	now := time.Now()
	c.mu.Lock()
	for conn, s := range c.open {
		if s.idleSince.IsZero() {
			continue
		}
		hasIdle = true
		if age := now.Sub(s.idleSince); s.used && age >= c.quietTime || age >= firstRequestFactor*c.quietTime {
			idle = append(idle, conn)
		}
	}
	slices.SortFunc(idle, func(a, b net.Conn) int { return c.open[a].idleSince.Compare(c.open[b].idleSince) })
	ended = min(len(idle), max(0, len(c.open)-c.limit)+1+len(c.open)/roomShare)
	unused := slices.DeleteFunc(idle[:ended], c.endUsedLocked)
	c.mu.Unlock()
	for _, conn := range unused {
		_ = conn.Close()
	}
	return ended, hasIdle
}

// endUsedLocked makes the goroutine of an idle connection close it. It returns false before the first request.
func (c *Set) endUsedLocked(conn net.Conn) bool {
	used := c.open[conn].used
	if used {
		// Under the lock, the deadline precedes the next SetActive. After that call, fasthttp sets a new deadline.
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	}
	return used
}

// CheckLimit returns an error for connections beyond the limit.
func (c *Set) CheckLimit(conn net.Conn) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[conn].beyondLimit {
		return errTooManyConnections
	}
	return nil
}
