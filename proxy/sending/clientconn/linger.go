package clientconn

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// If a server closes a connection while the client is still sending, the client gets a
// connection reset and may lose the response. Many clients read no response before they have
// sent their whole body. So the server reads and discards the rest. This is called a
// lingering close.
//
// These are the limits of one connection. They are enough for an image of 5 GiB on a network
// of 1 Gbit/s.
const (
	lingerTime  = 2 * time.Minute
	lingerBytes = 8 << 30
	// LingerIdle is the longest wait for more data that the server will discard.
	LingerIdle = 5 * time.Second

	// maxLingering connections may use these limits at the same time. Others, and all while the server stops, get
	// lingerShort, which is enough for small bodies.
	maxLingering = 64
	lingerShort  = time.Second
)

// Linger closes the sending side of the connection and discards the data that still arrives.
func (c *Set) Linger(conn net.Conn) {
	if t, ok := conn.(*tls.Conn); ok {
		_ = t.CloseWrite()
		conn = t.NetConn() // the discarded data need not be decrypted
	}
	sender, ok := conn.(interface{ CloseWrite() error })
	if !ok || sender.CloseWrite() != nil {
		return
	}
	limit := lingerTime
	if c.lingering.Add(1) > maxLingering {
		limit = lingerShort
	}
	defer c.lingering.Add(-1)
	defer context.AfterFunc(c.ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	c.discardInput(conn, time.Now().Add(limit))
}

func (c *Set) discardInput(conn net.Conn, end time.Time) {
	buf := make([]byte, 64<<10)
	for got := 0; got < lingerBytes; {
		if c.accepting.Err() != nil && time.Until(end) > lingerShort {
			end = time.Now().Add(lingerShort)
		}
		idle := time.Now().Add(LingerIdle)
		if idle.After(end) {
			idle = end
		}
		// The context is checked last, because the new deadline may have replaced the deadline of a stop.
		if conn.SetReadDeadline(idle) != nil || c.ctx.Err() != nil {
			return
		}
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		got += n
	}
}
