package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/valyala/fasthttp"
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
	lingerIdle  = 5 * time.Second
	lingerBytes = 8 << 30

	// maxLingering connections may use these limits at the same time. Others, and all while the server stops, get
	// lingerShort, which is enough for small bodies.
	maxLingering = 64
	lingerShort  = time.Second

	// fasthttp discards bodies up to this size itself and keeps the connection open.
	smallBody = 256 << 10
)

// hasUnreadBody reports whether the client may still be sending its body.
func (r *request) hasUnreadBody() bool {
	switch {
	case r.uploadBody != nil:
		return !r.uploadBody.complete && !r.uploadBody.failed
	case r.bodyRead:
		return false
	}
	return r.http.RequestBodyStream() != nil
}

// discardUnreadBody lets the client read the response although no handler has read its body.
func (r *request) discardUnreadBody() {
	if !r.bodyMayFollow && !r.hasUnreadBody() {
		return
	}
	h := &r.http.Request.Header
	if n := h.ContentLength(); !r.bodyMayFollow && n >= 0 && n <= smallBody && !h.ConnectionClose() && !r.http.Response.ConnectionClose() {
		_ = r.http.Conn().SetReadDeadline(time.Now().Add(lingerIdle))
		return
	}
	r.server.closeAfterResponse(r.http)
}

// closeAfterResponse closes the connection after the response, as soon as the client has stopped sending.
func (s *Server) closeAfterResponse(http *fasthttp.RequestCtx) {
	resp := &http.Response
	if resp.IsBodyStream() {
		return // only requests without a body have such large responses
	}
	text := bytes.NewReader(bytes.Clone(resp.Body()))
	resp.SetConnectionClose()
	resp.ImmediateHeaderFlush = true
	resp.SetBodyStream(&lingeringResponse{Reader: text, s: s, conn: http.Conn()}, text.Len())
}

// lingeringResponse is the body of the last response on a connection.
type lingeringResponse struct {
	*bytes.Reader
	s    *Server
	conn net.Conn
}

// SupportsBodyWriteTo makes fasthttp call WriteTo.
func (a *lingeringResponse) SupportsBodyWriteTo() bool { return true }

// WriteTo writes directly to the connection. fasthttp's buffer is empty, because the header was flushed.
func (a *lingeringResponse) WriteTo(io.Writer) (int64, error) { return a.Reader.WriteTo(a.conn) }

// Close closes the sending side of the connection and discards the data that still arrives.
// fasthttp calls it after the response, even if the response has no body.
func (a *lingeringResponse) Close() error {
	conn := a.conn
	if t, ok := conn.(*tls.Conn); ok {
		_ = t.CloseWrite()
		conn = t.NetConn() // the discarded data need not be decrypted
	}
	sender, ok := conn.(interface{ CloseWrite() error })
	if !ok || sender.CloseWrite() != nil {
		return nil
	}
	limit := lingerTime
	if a.s.lingering.Add(1) > maxLingering {
		limit = lingerShort
	}
	defer a.s.lingering.Add(-1)
	defer context.AfterFunc(a.s.ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	a.discardInput(conn, time.Now().Add(limit))
	return nil
}

func (a *lingeringResponse) discardInput(conn net.Conn, end time.Time) {
	buf := make([]byte, 64<<10)
	for got := 0; got < lingerBytes; {
		if a.s.accepting.Err() != nil && time.Until(end) > lingerShort {
			end = time.Now().Add(lingerShort)
		}
		idle := time.Now().Add(lingerIdle)
		if idle.After(end) {
			idle = end
		}
		// The context is checked last, because the new deadline may have replaced the deadline of a stop.
		if conn.SetReadDeadline(idle) != nil || a.s.ctx.Err() != nil {
			return
		}
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		got += n
	}
}
