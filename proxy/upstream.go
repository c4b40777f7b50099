package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/upstream"
	"glimpse/registry/image"

	"github.com/fasthttp/router"
	"github.com/valyala/fasthttp"
)

const (
	// forwardedRoute is the route of forwarded requests in metrics.
	forwardedRoute = "forwarded"
	// smallResponse is the size in bytes up to which a response is read before it is sent. Lists of versions are small.
	smallResponse = 64 << 10
	// maxShortResponse limits the response to a request with a body.
	maxShortResponse = 8 << 20
	// bodyEndTimeout is the time for the end of a request body after its response has arrived.
	bodyEndTimeout = time.Second
)

// targetKey is the user value with the path and the query as the client has sent them.
const targetKey = "upstream target"

// newUpstreamHandler answers downloads and requests about this node. It forwards all others to the upstream service.
func (s *Server) newUpstreamHandler() fasthttp.RequestHandler {
	health, alive := s.publicHandler("/healthcheck", getHealth), s.publicHandler("/livez", getLiveness)
	download := s.cfg.CORS.handle(s.publicHandler("GET /v2/images/{id}/file", s.limited(cancelOnDisconnect(downloadFromUpstream))))
	read := s.publicHandler(forwardedRoute, s.limited(cancelOnDisconnect(readFromUpstream)))
	change := s.publicHandler(forwardedRoute, s.limited(func(r *request) error {
		refused := r.beginForwardedUpload()
		// For the log, and for the limits of each project. The upstream service decides whether the caller is valid.
		r.caller, _ = r.identify()
		if refused != nil {
			return refused
		}
		if err := r.awaitUpstream(); err != nil {
			return err
		}
		return forwardRequest(r)
	}))
	own := router.New()
	own.RedirectTrailingSlash, own.RedirectFixedPath, own.HandleMethodNotAllowed, own.HandleOPTIONS = false, false, false, false
	own.NotFound = func(http *fasthttp.RequestCtx) {
		if http.IsGet() || http.IsHead() {
			read(http)
		} else {
			change(http)
		}
	}
	s.addHostRoutes(own)
	_, get := s.routeAdders(own)
	get("/glimpse/v1/images/{id}/manifest", func(r *request) error {
		_, err := r.loadForDownload()
		return cmp.Or[error](err, image.Errorf(image.NotFound, "A node in front of another Image service has no manifests."))
	})
	return func(http *fasthttp.RequestCtx) {
		target := string(http.Request.Header.RequestURI())
		if !strings.HasPrefix(target, "/") { // the client has sent a complete URL
			target = string(http.URI().RequestURI())
		}
		http.SetUserValue(targetKey, target)
		path := s.normalizePath(http)
		id, part := parseUploadPath(path)
		switch {
		case path == "/healthcheck":
			health(http)
		case path == "/livez":
			alive(http)
		case part == "file" && http.IsGet() && !hasBody(http) && uuidPattern.MatchString(id):
			http.SetUserValue("id", id)
			download(http)
		default:
			own.Handler(http)
		}
	}
}

// limited refuses requests on connections beyond the limit, requests of foreign web pages, and requests that have
// already passed this node.
func (s *Server) limited(fn handlerFunc) handlerFunc {
	return func(r *request) error {
		if err := s.connections.checkLimit(r.http.Conn()); err != nil {
			r.http.Response.SetConnectionClose()
			return err
		}
		//mutate:false TestRequestsAreForwardedUnchanged
		if s.cfg.Upstream.HasPassed(r.headerValues("Via")) {
			writeError(r.http, fasthttp.StatusLoopDetected, "The address in registry.url leads back to this node.")
			return nil
		}
		//mutate:false TestWebPagesDoNotPassThroughNodeInFront
		if err := r.checkWebPage(); err != nil {
			return err
		}
		return fn(r)
	}
}

// downloadFromUpstream returns the data of an image if the upstream service permits the download. If it
// does not, the client gets the response of the upstream service.
func downloadFromUpstream(r *request) error {
	caller, err := r.identify()
	if err != nil {
		return forwardRequest(r)
	}
	r.caller = caller
	id, _ := r.http.UserValue("id").(string)
	f, ok, err := r.server.cfg.Upstream.File(r.ctx, upstream.Download{ImageID: id, Caller: caller, Header: r.headers()})
	if err != nil {
		return err
	}
	if !ok {
		return forwardRequest(r)
	}
	if size, ok := r.wantsFormerFile(f.Image); ok {
		f = f.WithSize(size)
	}
	r.allowCompression(f.Object())
	err = r.sendData(f.Image, content{*f.Image.Size, f.ETag, f.Open})
	//mutate:replace TestClientGetsFileWithoutCache !errors.Is(err, chunk.ErrUnavailable) => true
	if err == nil || !errors.Is(err, chunk.ErrUnavailable) || errors.Is(err, chunk.ErrCorrupt) {
		return err
	}
	// The cache can't provide the first byte, for example because the disk is full.
	r.server.cfg.Log.Info("a download is forwarded without the cache", "image", id, "error", err)
	r.http.Response.Reset()
	r.http.Response.Header.Set(requestIDHeader, r.id)
	return r.forwardDownload(&f)
}

// readFromUpstream forwards a request that changes nothing. Clients that boot from the same image share responses.
func readFromUpstream(r *request) error {
	if r.http.IsHead() || hasBody(r.http) {
		return forwardRequest(r)
	}
	target, _ := r.http.UserValue(targetKey).(string)
	listsVersions := !strings.HasPrefix(target, "/v2")
	caller, err := r.identify()
	if err != nil && !listsVersions {
		return forwardRequest(r)
	}
	r.caller = caller
	resp, ok, err := r.server.cfg.Upstream.Read(r.ctx, upstream.Request{Target: target, Header: r.headers()}, caller)
	if err != nil {
		return err
	}
	if !ok {
		return forwardRequest(r)
	}
	r.http.Response.SetStatusCode(resp.Code)
	r.copyHeaders(resp.Header)
	body := resp.Body
	if listsVersions {
		body = r.server.cfg.Upstream.ReplaceLinks(body, r.publicEndpoint())
	}
	r.http.Response.SetBodyRaw(body)
	return nil
}

// copyHeaders adds the headers of the upstream service to the response.
func (r *request) copyHeaders(h http.Header) {
	for name, values := range h {
		if name == "Content-Length" {
			continue
		}
		r.http.Response.Header.Del(name)
		for _, v := range values {
			r.http.Response.Header.Add(name, v)
		}
	}
}

// headers returns a copy of the request's headers, without the headers of the connection. It also omits names with an underscore:
// a Glance treats Transfer_Encoding as Transfer-Encoding, and takes the next request for a body.
func (r *request) headers() http.Header {
	h := http.Header{}
	for name, value := range r.allHeaders {
		//mutate:replace TestRequestsAreForwardedUnchanged !strings.Contains(name, "_") => true
		if !strings.Contains(name, "_") {
			h.Add(name, value)
		}
	}
	upstream.RemoveHopHeaders(h)
	return h
}

// forwardRequest sends the request to the upstream service, and its response to the client.
func forwardRequest(r *request) error { return r.forwardDownload(nil) }

// forwardDownload is forwardRequest. If file is not nil and the response has all of it, the end follows only if the hash
// is correct.
func (r *request) forwardDownload(file *upstream.File) error {
	target, _ := r.http.UserValue(targetKey).(string)
	q := upstream.Request{Method: string(r.http.Method()), Target: target, Header: r.headers(), File: file}
	if remote, ok := remoteAddr(r.http); ok {
		q.Header.Add("X-Forwarded-For", remote.String())
	}
	body := r.newForwardedBody()
	if body != nil {
		defer body.reader.progress.stop()
		q.Body, q.Size = body, max(-1, int64(r.http.Request.Header.ContentLength()))
	}
	// The body of the response is sent after the handler has returned.
	ctx, cancel := context.WithCancel(r.traceCtx)
	detach := context.AfterFunc(r.ctx, cancel)
	resp, err := r.server.cfg.Upstream.Forward(ctx, q)
	if err == nil {
		err = r.respondUpstream(resp, body != nil, detach, cancel)
	} else {
		cancel()
	}
	if failed := body.end(); err != nil && failed != nil {
		return failed // the client is the cause
	}
	return err
}

// respondUpstream sends a response of the upstream service. short: the whole response is read before the return.
func (r *request) respondUpstream(resp *http.Response, short bool, detach func() bool, cancel context.CancelFunc) error {
	out, endpoint, path := &r.http.Response, r.publicEndpoint(), string(r.http.Path())
	out.SetStatusCode(r.statusForUpload(resp.StatusCode, nil))
	upstream.RemoveHopHeaders(resp.Header)
	r.copyHeaders(resp.Header)
	if to := resp.Header.Get("Location"); to != "" {
		out.Header.Set("Location", string(r.server.cfg.Upstream.ReplaceLinks([]byte(to), endpoint)))
	}
	listsVersions := !strings.HasPrefix(path, "/v2/") || path == "/v2/"
	// A Glance under uWSGI sends no Content-Length. Its links must be replaced too, and clients of HTTP/1.0 need a length.
	short = short || resp.ContentLength < 0 && (!r.http.Request.Header.IsHTTP11() || listsVersions && strings.Contains(resp.Header.Get("Content-Type"), "json"))
	switch {
	case r.http.IsHead():
		out.SkipBody = true
		if resp.ContentLength >= 0 {
			out.Header.SetContentLength(int(resp.ContentLength))
		}
	case short || resp.ContentLength >= 0 && resp.ContentLength <= smallResponse:
		b := r.newJSONBuffer()
		// A change does not end when its client disconnects.
		//mutate:delete TestStalledResponseEnds
		defer time.AfterFunc(r.server.cfg.StallTimeout, cancel).Stop()
		n, err := io.Copy(b, io.LimitReader(resp.Body, maxShortResponse+1))
		if n > maxShortResponse {
			err = fmt.Errorf("the response is larger than %d bytes", maxShortResponse)
		}
		switch {
		// A server that refuses an upload may end the connection early. A part of the reason is better than nothing.
		case err != nil && resp.StatusCode < http.StatusBadRequest:
			b.Close()
			resp.Body.Close()
			cancel()
			return image.Wrap(image.Unavailable, err, "The response of the Image service behind this node is incomplete.")
		case len(b.segments) > 1:
			out.SetBodyStream(b, b.size)
		case n > 0 && listsVersions:
			out.SetBodyRaw(r.server.cfg.Upstream.ReplaceLinks(b.segments[0], endpoint))
		case n > 0:
			out.SetBodyRaw(b.segments[0])
		}
	case detach():
		r.respondStream(upstreamBody{resp.Body, resp.ContentLength < 0}, resp.ContentLength, cancel)
		return nil
	}
	resp.Body.Close()
	cancel()
	return r.ctx.Err()
}

// upstreamBody is the body of a response.
type upstreamBody struct {
	io.ReadCloser
	chunked bool // its length is unknown
}

func (b upstreamBody) WriteTo(w io.Writer) (int64, error) {
	if b.chunked {
		w = httpChunks{w}
	}
	return io.Copy(w, struct{ io.Reader }{b.ReadCloser})
}

// httpChunks writes an HTTP chunk for each Write. fasthttp adds the last chunk if there is no error.
type httpChunks struct{ to io.Writer }

func (c httpChunks) Write(b []byte) (int, error) {
	_, err := fmt.Fprintf(c.to, "%x\r\n%s\r\n", len(b), b)
	return len(b), err
}

// forwardedBody is the body of a forwarded request. net/http can read it after it has returned the
// response, but fasthttp reuses the request after the handler has returned.
type forwardedBody struct {
	reader *bodyReader
	once   sync.Once
	closed chan struct{}

	mu   sync.Mutex // held by Read
	done bool
	err  error // of the client
}

// newForwardedBody returns nil for a request without a body.
func (r *request) newForwardedBody() *forwardedBody {
	stream := r.http.RequestBodyStream()
	if n := r.http.Request.Header.ContentLength(); stream == nil || n == 0 || n < -1 {
		return nil
	}
	r.uploadBody = newBodyReader(r.http.Conn(), stream, int64(r.http.Request.Header.ContentLength()), r.server.pausedTransfers, r.caller.ProjectID)
	return &forwardedBody{reader: r.uploadBody, closed: make(chan struct{})}
}

func (b *forwardedBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.done {
		return 0, io.ErrClosedPipe
	}
	n, err := b.reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		b.err = err
	}
	return n, err
}

// Close ends a running Read, because net/http can call both at the same time.
func (b *forwardedBody) Close() error {
	b.once.Do(func() {
		if !b.mu.TryLock() {
			b.reader.interrupt()
			b.mu.Lock()
		}
		b.done = true
		b.mu.Unlock()
		close(b.closed)
	})
	return nil
}

// end waits until net/http no longer reads the body. It returns the error of the client's connection.
func (b *forwardedBody) end() error {
	if b == nil {
		return nil
	}
	t := time.NewTimer(bodyEndTimeout)
	defer t.Stop()
	select {
	case <-b.closed:
		return b.err
	case <-t.C:
	}
	b.reader.interrupt()
	<-b.closed
	return nil
}
