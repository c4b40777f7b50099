package clientconn

import (
	"context"
	"net"
	"time"

	"glimpse/proxy/sending/delivery"
	"glimpse/registry/base/pause"
)

// Serve calls serve, which accepts the connections of ln, and closes ln when Drain begins.
func (c *Set) Serve(ln net.Listener, serve func(net.Listener) error) error {
	c.addListeners(1)
	defer c.addListeners(-1)
	if c.accepting.Err() != nil { // Drain may have returned already
		_ = ln.Close()
		return nil
	}
	defer context.AfterFunc(c.accepting, func() { _ = ln.Close() })()
	err := serve(ln)
	if c.accepting.Err() != nil {
		return nil
	}
	return err
}

func (c *Set) addListeners(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners += n
}

// Drain closes the listeners, and waits for the connections until ctx ends. Then Drain cuts the remaining connections.
// The error says that a request was cut. isEmpty is false if a connection has outlasted even the cut.
func (c *Set) Drain(ctx context.Context) (isEmpty bool, err error) {
	c.stopAccepting()
	err = c.awaitClosed(ctx, c.quietTime)
	left, hasRequest := c.listOpen() // before the cut, which can end a request at once
	c.cutRequests()
	if err == nil {
		return true, nil
	}
	for _, conn := range left {
		delivery.Abort(conn)
	}
	if !hasRequest {
		err = nil
	}
	// The requests end soon, because their connections and contexts are closed.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if again := c.awaitClosed(last, 0); again != nil {
		return false, again
	}
	return true, err
}

// closeCheckInterval is the time between two searches for idle connections of a server that stops.
const closeCheckInterval = 10 * time.Millisecond

// awaitClosed waits until all listeners and connections are closed. It ends each connection that has had no request
// for idle.
func (c *Set) awaitClosed(ctx context.Context, idle time.Duration) error {
	for {
		unused, left := c.endIdle(idle)
		if left == 0 {
			return nil
		}
		for _, conn := range unused {
			_ = conn.Close() // after a deadline, fasthttp would answer 408
		}
		if err := pause.For(ctx, closeCheckInterval); err != nil {
			return err
		}
	}
}

// endIdle makes the goroutines of idle connections close them: Close can block, because TLS writes an alert. It
// returns the idle connections that never had a request, and the number of all listeners and connections.
func (c *Set) endIdle(idle time.Duration) (unused []net.Conn, left int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn, s := range c.open {
		switch {
		//mutate:replace TestDrainWaitsForQuietTime time.Since(s.idleSince) < idle => false
		case s.idleSince.IsZero() || time.Since(s.idleSince) < idle:
		case !c.endUsedLocked(conn):
			unused = append(unused, conn)
		}
	}
	return unused, len(c.open) + c.listeners
}

// listOpen returns all connections, and reports whether one of them has a request.
func (c *Set) listOpen() (all []net.Conn, hasRequest bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn, s := range c.open {
		all, hasRequest = append(all, conn), hasRequest || s.idleSince.IsZero()
	}
	return all, hasRequest
}
