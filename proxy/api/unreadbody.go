package api

import (
	"bytes"
	"io"
	"net"
	"time"

	"glimpse/proxy/sending/clientconn"

	"github.com/valyala/fasthttp"
)

// fasthttp discards bodies up to this size itself and keeps the connection open.
const smallBody = 256 << 10

// hasUnreadBody reports whether the client may still be sending its body.
func (r *request) hasUnreadBody() bool {
	switch {
	case r.uploadBody != nil:
		return r.uploadBody.HasMore()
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
	staysOpen := !h.ConnectionClose() && !r.http.Response.ConnectionClose()
	if n := h.ContentLength(); !r.bodyMayFollow && n >= 0 && n <= smallBody && staysOpen {
		_ = r.http.Conn().SetReadDeadline(time.Now().Add(clientconn.LingerIdle))
		return
	}
	r.server.closeAfterResponse(r.http)
}

// closeAfterResponse closes the connection after the response, as soon as the client has stopped sending.
func (s *Server) closeAfterResponse(http *fasthttp.RequestCtx) {
	resp := &http.Response
	if resp.IsBodyStream() {
		return // fasthttp discards a small body after such a large response, and else closes the connection
	}
	text := bytes.NewReader(bytes.Clone(resp.Body()))
	resp.SetConnectionClose()
	resp.ImmediateHeaderFlush = true
	resp.SetBodyStream(&lingeringResponse{Reader: text, connections: s.connections, conn: http.Conn()}, text.Len())
}

// lingeringResponse is the body of the last response on a connection.
type lingeringResponse struct {
	*bytes.Reader
	connections *clientconn.Set
	conn        net.Conn
}

// SupportsBodyWriteTo makes fasthttp call WriteTo.
func (a *lingeringResponse) SupportsBodyWriteTo() bool { return true }

// WriteTo writes directly to the connection. fasthttp's buffer is empty, because the header was flushed.
func (a *lingeringResponse) WriteTo(io.Writer) (int64, error) { return a.Reader.WriteTo(a.conn) }

// Close waits until the client has stopped sending. fasthttp calls it after the response, also without a body.
func (a *lingeringResponse) Close() error {
	a.connections.Linger(a.conn)
	return nil
}
