package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/fasthttp/router"
	"github.com/valyala/fasthttp"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	// forwardedRoute is the route of forwarded requests in metrics.
	forwardedRoute = "forwarded"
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
	change := s.publicHandler(forwardedRoute, s.limited(changeAtUpstream))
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
		case part == "file" && http.IsGet() && !hasBody(http) && image.IsID(id):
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
		if err := s.connections.CheckLimit(r.http.Conn()); err != nil {
			r.http.Response.SetConnectionClose()
			return err
		}
		if s.cfg.Upstream.Client.HasPassed(r.headerValues("Via")) {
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
	r.caller.Identity = caller
	id, _ := r.http.UserValue("id").(string)
	wait := meter.Begin(r.ctx, meter.Database)
	f, ok, err := r.server.cfg.Upstream.Downloads.File(r.ctx, upstream.Download{
		ImageID: id, Caller: caller, Header: r.headers(),
	})
	wait.End()
	if err != nil {
		return err
	}
	if !ok {
		return forwardRequest(r)
	}
	d := download{request: r, image: f.Image}
	if size, ok := d.wantsFormerFile(); ok {
		f = f.WithSize(size)
	}
	r.imageName = f.Image.Name
	d.image, d.size, d.etag, d.open, d.object = f.Image, *f.Image.Size, f.ETag, f.OpenOrRefuse, new(f.Object())
	err = d.send()
	if err == nil || !errors.Is(err, chunk.ErrUnavailable) || errors.Is(err, chunk.ErrCorrupt) {
		return err
	}
	// The cache can't provide the first byte, for example because the disk is full.
	r.server.cfg.Log.Info("a download is forwarded without the cache", "image", id, "error", err)
	r.http.Response.Reset()
	r.http.Response.Header.Set(requestIDHeader, r.id)
	return (&forwarding{request: r, file: &f}).send()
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
	r.caller.Identity = caller
	wait := meter.Begin(r.ctx, meter.Database)
	resp, ok, err := r.server.cfg.Upstream.Responses.Read(r.ctx,
		upstream.Request{Target: target, Header: r.headers()}, caller)
	wait.End()
	if err != nil {
		return err
	}
	if !ok {
		return forwardRequest(r)
	}
	f := forwarding{request: r}
	r.http.Response.SetStatusCode(resp.Code)
	f.copyHeaders(resp.Header)
	body := resp.Body
	if listsVersions {
		body = f.replaceLinks(body)
	}
	r.http.Response.SetBodyRaw(body)
	return nil
}

// changeAtUpstream forwards a request that may change something.
func changeAtUpstream(r *request) error {
	f := &forwarding{request: r}
	refused := f.beginUpload()
	// For the log, and for the limits of each project. The upstream service decides whether the caller is valid.
	var unknown error
	r.caller.Identity, unknown = r.identify()
	if refused != nil {
		return refused
	}
	if err := f.awaitUpstream(); err != nil {
		return err
	}
	if r.isCompressed() {
		if unknown != nil { // only known callers get the memory of a decoder
			return unknown
		}
		return withDecoder(func(u *upload) error { f.decoder = u.decoder; return f.sendChange() })(r)
	}
	if unknown == nil {
		f.noteRecord()
	}
	return f.sendChange()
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

// forwarding is a request that the upstream service answers. It ends with its handler.
type forwarding struct {
	request *request
	file    *upstream.File      // if the response has all of this file, its end needs the correct hash; may be nil
	decoder *compression.Upload // of a compressed upload; may be nil
}

func forwardRequest(r *request) error { return (&forwarding{request: r}).send() }

// beginUpload refuses an upload that may continue an interrupted one. A Glance would accept it.
// It comes before every wait, so that the order of arrival decides.
func (f *forwarding) beginUpload() error {
	r := f.request
	if !r.sendsImage() {
		return nil
	}
	size, err := r.declaredSize()
	if err != nil {
		return err
	}
	id, _ := r.uploadTarget()
	return r.server.cfg.Upstream.Forwarder.BeginUpload(r.ctx, id, r.uploadRequest(size))
}

// awaitUpstream lets an upload wait for the end of an outage of the upstream service.
func (f *forwarding) awaitUpstream() error {
	r := f.request
	if !r.sendsImage() {
		return nil
	}
	return r.outlastOutage(func() error { return r.server.cfg.Upstream.Client.CheckOutage(r.ctx) })
}

func (f *forwarding) headers() http.Header {
	h := f.request.headers()
	if remote, ok := remoteAddr(f.request.http); ok {
		h.Add("X-Forwarded-For", remote.String())
	}
	return h
}

// sendChange is send. The change continues without its client, because this node must learn the result.
// Only a node that stops does not wait for a silent upstream service then.
func (f *forwarding) sendChange() error {
	r := f.request
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	r.ctx = ctx
	s := r.server
	defer clientconn.CancelOnDisconnect(ctx, r.http.Conn(), func(cause error) {
		for pause.For(ctx, time.Second) == nil {
			if s.endsConnections.Load() && s.cfg.Upstream.Client.IsSilent() {
				cancel(cause)
			}
		}
	}).Stop()
	return f.send()
}

// send sends the request to the upstream service, and its response to the client.
func (f *forwarding) send() error {
	r := f.request
	target, _ := r.http.UserValue(targetKey).(string)
	q := upstream.Request{Method: string(r.http.Method()), Target: target, Header: f.headers(), File: f.file}
	q.NeedsLength = !r.http.Request.Header.IsHTTP11()
	if file := f.file; file != nil {
		part, _, err := r.requestedRange(*file.Image.Size, file.ETag)
		if err == nil && part.Off+part.N == *file.Image.Size {
			q.From = part.Off
		}
	}
	cause := meter.Store
	if r.isRecordRead {
		cause = meter.Database
	}
	wait := meter.Begin(r.ctx, cause)
	body := f.newBody(wait)
	if body != nil {
		defer body.reader.Stop()
		q.Body, q.Size = body, max(-1, int64(r.http.Request.Header.ContentLength()))
	}
	if body != nil && r.isCompressed() { // the upstream service gets an ordinary upload
		id, part := r.uploadTarget()
		q.Target = "/v2/images/" + id + "/" + part
		q.Size, _ = r.declaredSize() // beginUpload has checked it
		q.Header.Del("Content-Encoding")
	}
	// The body of the response is sent after the handler has returned.
	ctx, cancel := context.WithCancel(r.traceCtx)
	detach := context.AfterFunc(r.ctx, cancel)
	resp, err := r.server.cfg.Upstream.Forwarder.Forward(ctx, q)
	wait.End()
	if err == nil {
		if resp.StatusCode < http.StatusMultipleChoices {
			resp.Body = r.transfer.Meter().Reader(resp.Body, cause)
		}
		err = f.respond(ctx, resp, body != nil, detach, cancel)
	} else {
		cancel()
	}
	if failed := body.end(); err != nil && failed != nil {
		return failed // the client is the cause
	}
	return err
}

// forwardedBody is the body of a forwarded request. net/http can read it after it has returned the
// response, but fasthttp reuses the request after the handler has returned.
type forwardedBody struct {
	reader *clientconn.Reader
	wait   meter.Wait // for the upstream service, except while the node waits for the client
	change *change
	once   sync.Once
	closed chan struct{}

	mu   sync.Mutex // held by Read
	done bool
	err  error // of the client
}

// newBody returns nil for a request without a body.
func (f *forwarding) newBody(wait meter.Wait) *forwardedBody {
	r := f.request
	stream := r.http.RequestBodyStream()
	if n := r.http.Request.Header.ContentLength(); stream == nil || n == 0 || n < -1 {
		return nil
	}
	reader := r.openUploadBody(stream, f.decoder)
	return &forwardedBody{reader: reader, wait: wait, change: r.change, closed: make(chan struct{})}
}

func (b *forwardedBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.done {
		return 0, io.ErrClosedPipe
	}
	defer b.wait.Suspend()()
	n, err := b.reader.Read(p)
	b.change.noteBody(p[:n], maxForwardedJSON)
	if err != nil && !errors.Is(err, io.EOF) {
		b.err = err
	}
	return n, err
}

// Close ends a running Read, because net/http can call both at the same time.
func (b *forwardedBody) Close() error {
	b.once.Do(func() {
		if !b.mu.TryLock() {
			b.reader.Interrupt()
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
	select {
	case <-b.closed:
		return b.err
	case <-time.After(bodyEndTimeout):
	}
	b.reader.Interrupt()
	<-b.closed
	return nil
}
