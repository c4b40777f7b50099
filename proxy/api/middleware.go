package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"runtime/debug"
	"slices"
	"time"
	"uuid"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/sending/clientconn"
	"glimpse/registry"
	"glimpse/registry/image"
)

// handlerFunc handles a request. serveRequest sends the returned error to the client.
type handlerFunc func(*request) error

var requestIDPattern = regexp.MustCompile(`^[A-Za-z0-9._:-]{1,64}$`)

const requestIDHeader = "X-Openstack-Request-Id"

// publicHandler wraps a handler that needs no authentication.
func (s *Server) publicHandler(route string, fn handlerFunc) fasthttp.RequestHandler {
	s.cfg.Observer.RouteAdded(route)
	return func(http *fasthttp.RequestCtx) { s.serveRequest(http, route, fn) }
}

func (s *Server) authenticatedHandler(route string, fn handlerFunc) fasthttp.RequestHandler {
	return s.publicHandler(route, func(r *request) (err error) {
		r.noteArrival()
		defer func() { r.order().end(r.ctx, err) }()
		if err := s.connections.CheckLimit(r.http.Conn()); err != nil {
			r.http.Response.SetConnectionClose()
			return err
		}
		err = r.outlastOutage(r.authenticate)
		r.beginAudit()
		//mutate:false TestEveryRouteNeedsAValidToken
		if err != nil {
			return err
		}
		return fn(r)
	})
}

// serveRequest runs a handler with an id and a context. It sends errors to the client, and writes the access log.
func (s *Server) serveRequest(http *fasthttp.RequestCtx, route string, fn handlerFunc) {
	start := time.Now()
	s.running.Add(1)
	defer s.running.Done()
	r := &request{server: s, http: http, traceCtx: s.ctx, id: requestID(http), route: route, start: start}
	if s.cfg.StartTrace != nil {
		r.traceCtx, r.endTrace = s.cfg.StartTrace(s.ctx, route, r.header)
	}
	r.beginTransfer()
	r.beginChange()
	ctx, cancel := context.WithCancel(r.traceCtx)
	defer cancel()
	r.ctx = registry.WithStaleCallback(ctx, func(time.Duration) {
		http.Response.Header.Set("Warning", `110 glimpse "the registry is unavailable: this record may be outdated"`)
	})
	http.Response.Header.Set(requestIDHeader, r.id)
	_ = http.Conn().SetWriteDeadline(start.Add(s.cfg.StallTimeout + s.cfg.HeaderTimeout))
	if err := r.recoverPanics(fn); err != nil {
		r.respondError(err)
	}
	r.recordChange()
	r.hasLeft = r.watch.BeforeResponse()
	r.bodyMemory.release()
	size := responseSize(http)
	if s.endsConnections.Load() {
		http.Response.SetConnectionClose()
	}
	r.discardUnreadBody()
	// This deadline is enough for small responses. Transfers set their own deadlines.
	_ = http.Conn().SetWriteDeadline(time.Now().Add(s.cfg.StallTimeout))
	r.recordRequest(size)
}

// recoverPanics runs fn and converts a panic to an error, because fasthttp would end the process.
func (r *request) recoverPanics(fn handlerFunc) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return fn(r)
}

// recordRequest updates the metrics and writes the access log, after the body of a download was sent.
func (r *request) recordRequest(size int64) {
	end := r.prepareTransferEnd()
	if r.continued {
		if r.endTrace != nil {
			r.endTrace(nil)
		}
		return
	}
	r.endAudit()
	r.reportAnswer()
	entry := r.newAccessLogEntry()
	entry.transfer = end
	if r.responseStream != nil {
		r.responseStream.logEntry = entry
		return
	}
	entry.write(size, nil)
}

// truncate limits the text that a response or a log entry repeats from a request.
func truncate(s string) string { return s[:min(len(s), 256)] }

// requestID returns the id that the client sent if it is valid, else a new one.
func requestID(http *fasthttp.RequestCtx) string {
	if id := http.Request.Header.Peek(requestIDHeader); requestIDPattern.Match(id) {
		return string(id)
	}
	return "req-" + uuid.New().String()
}

func remoteAddr(http *fasthttp.RequestCtx) (netip.Addr, bool) {
	a, ok := netip.AddrFromSlice(http.RemoteIP())
	return a.Unmap(), ok
}

// withTimeout limits the time of a handler that transfers no image data.
func withTimeout(fn handlerFunc) handlerFunc {
	return func(r *request) error {
		ctx, cancel := context.WithTimeout(r.ctx, metadataTimeout)
		defer cancel()
		r.ctx = ctx
		return fn(r)
	}
}

// cancelOnDisconnect ends the request's context when the client disconnects, because
// fasthttp does not do so. It is only for requests that change nothing, and for uploads in parts:
// a client may send a DELETE and close the connection without waiting for the response.
func cancelOnDisconnect(fn handlerFunc) handlerFunc {
	return func(r *request) error {
		ctx, cancel := context.WithCancelCause(r.ctx)
		defer cancel(nil)
		r.ctx = ctx
		defer clientconn.CancelOnDisconnect(ctx, r.http.Conn(), cancel).Stop()
		err := fn(r)
		if err != nil && errors.Is(context.Cause(ctx), clientconn.ErrDisconnected) {
			return clientconn.ErrDisconnected // for the log and the metrics
		}
		return err
	}
}

// ignoringBody has the routes on which Glance ignores each body. Tools such as Ansible's uri can send one with a GET.
var ignoringBody = []string{
	"GET /v2/images", "GET /v2/tasks", "GET /v2/metadefs/namespaces",
	"GET /v2/metadefs/namespaces/{namespace}/objects", "GET /v2/metadefs/namespaces/{namespace}/tags",
	"GET /v2/metadefs/namespaces/{namespace}/properties/{name}",
}

// rejectBody returns an error for requests with a body, except on the routes in ignoringBody. As in Glance, each GET
// may have a chunked body.
func rejectBody(fn handlerFunc) handlerFunc {
	return func(r *request) error {
		has := hasBody
		if r.http.IsGet() {
			has = hasBodyBesidesSmallChunks
		}
		if has(r.http) && !slices.Contains(ignoringBody, r.route) {
			return image.Errorf(image.Invalid, "A body is not expected with this request.")
		}
		return fn(r)
	}
}

// hasBody removes an empty chunked body, which some proxies add to each request. It consumes no data.
func hasBody(http *fasthttp.RequestCtx) bool {
	return hasBodyAfter(http, func(body io.Reader) (int, error) { return body.Read(nil) })
}

// hasBodyBesidesSmallChunks is hasBody, but also removes a chunked body of up to smallBody bytes.
func hasBodyBesidesSmallChunks(http *fasthttp.RequestCtx) bool {
	return hasBodyAfter(http, func(body io.Reader) (int, error) {
		n, err := io.CopyN(io.Discard, body, smallBody+1)
		return int(n), err
	})
}

// hasBodyAfter removes a chunked body if read reaches its end, at most at the deadline of HeaderReceived.
func hasBodyAfter(http *fasthttp.RequestCtx, read func(io.Reader) (int, error)) bool {
	if stream := http.RequestBodyStream(); stream != nil && http.Request.Header.ContentLength() == -1 {
		var header fasthttp.RequestHeader
		http.Request.Header.CopyTo(&header)
		_, err := read(stream)
		// fasthttp adds trailers to the header. A proxy that removes a client's X-Roles may overlook trailers.
		//mutate:delete TestTrailersOfEmptyBodyAreNoHeaders
		header.CopyTo(&http.Request.Header)
		if err == io.EOF { //nolint:errorlint // a cut body has no end
			http.Request.ResetBody()
			http.Request.Header.SetContentLength(0)
		}
	}
	n := http.Request.Header.ContentLength()
	return n > 0 || n == -1
}
