package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/bounded"
	"glimpse/registry/image"
)

const (
	// smallResponse is the size in bytes up to which a response is read before it is sent. Lists of versions are small.
	smallResponse = 64 << 10
	// maxShortResponse limits the response to a request with a body.
	maxShortResponse = 8 << 20
)

// respond sends a response of the upstream service. short: the whole response is read before the return.
func (f *forwarding) respond(
	ctx context.Context, resp *http.Response, short bool, detach func() bool, cancel context.CancelFunc,
) error {
	r := f.request
	out, path := &r.http.Response, string(r.http.Path())
	listsVersions := !strings.HasPrefix(path, "/v2/") || path == "/v2/"
	// A Glance under uWSGI sends no Content-Length. Its links must be replaced too, and clients of HTTP/1.0 need a length.
	short = short || resp.ContentLength < 0 && (!r.http.Request.Header.IsHTTP11() || listsVersions && hasJSON(resp))
	switch {
	case r.http.IsHead():
		f.copyHead(resp)
		out.SkipBody = true
		if resp.ContentLength >= 0 {
			out.Header.SetContentLength(int(resp.ContentLength))
		}
	case short || resp.ContentLength >= 0 && resp.ContentLength <= smallResponse:
		// A change does not end when its client disconnects.
		defer time.AfterFunc(r.server.cfg.StallTimeout, cancel).Stop()
		b, err := f.readShortResponse(resp)
		if err == nil {
			if err = f.pacerFor(r.ctx, resp).AllowAll(int64(b.size)); err != nil {
				b.Close()
			}
		}
		if err != nil {
			resp.Body.Close()
			cancel()
			return err
		}
		f.copyHead(resp)
		switch {
		case len(b.segments) > 1:
			out.SetBodyStream(b, b.size)
		case len(b.segments) == 1 && (listsVersions || strings.HasSuffix(path, "/tempurl")):
			out.SetBodyRaw(f.replaceLinks(b.segments[0]))
		case len(b.segments) == 1:
			out.SetBodyRaw(b.segments[0])
		}
	case detach():
		f.copyHead(resp)
		body := upstreamBody{resp.Body, resp.ContentLength < 0}
		r.respondStream(body, resp.ContentLength, f.pacerFor(ctx, resp), cancel)
		return nil
	}
	resp.Body.Close()
	cancel()
	return r.ctx.Err()
}

// pacerFor returns nil unless a response of the upstream service has image data.
func (f *forwarding) pacerFor(ctx context.Context, resp *http.Response) *clientconn.Pacer {
	mediaType := resp.Header.Get("Content-Type")
	if !strings.HasPrefix(mediaType, "application/octet-stream") && mediaType != blocksMediaType {
		return nil
	}
	return clientconn.NewPacer(ctx, f.request.server.cfg.SendRate)
}

// copyHead takes the status and the headers from a response of the upstream service. An error of this node must not
// have these headers: with their Content-Encoding, the client could not read the error.
func (f *forwarding) copyHead(resp *http.Response) {
	r := f.request
	r.http.Response.SetStatusCode(r.statusForUpload(resp.StatusCode, nil))
	upstream.RemoveHopHeaders(resp.Header)
	f.copyHeaders(resp.Header)
	if to := resp.Header.Get("Location"); to != "" {
		r.setLocation(string(f.replaceLinks([]byte(to))))
	}
	if resp.Header.Get(linkAddressHeader) != "" && r.server.cfg.PublicEndpoint != "" {
		r.http.Response.Header.Set(linkAddressHeader, "configured")
	}
}

// copyHeaders adds the headers of the upstream service to the response.
func (f *forwarding) copyHeaders(h http.Header) {
	for name, values := range h {
		if name == "Content-Length" {
			continue
		}
		f.request.http.Response.Header.Del(name)
		for _, v := range values {
			f.request.http.Response.Header.Add(name, v)
		}
	}
}

// readShortResponse reads the body of a response into memory.
func (f *forwarding) readShortResponse(resp *http.Response) (*jsonBuffer, error) {
	b := f.request.newJSONBuffer()
	_, err := bounded.Copy(b, resp.Body, maxShortResponse)
	if errors.Is(err, bounded.ErrTooLarge) {
		err = fmt.Errorf("the response is larger than %d bytes", maxShortResponse)
	}
	if err != nil && !isUsableWithoutEnd(resp, b) {
		b.Close()
		return nil, image.Wrap(image.Unavailable, err, "The response of the Image service behind this node is incomplete.")
	}
	return b, nil
}

// isUsableWithoutEnd reports whether a client can rely on a response whose body has ended with an error. A server that
// has not read the body of the request resets the connection, and the reset may or may not cut the response.
// The headers of a redirect or an error are enough for a client. JSON shows by itself whether it is complete.
func isUsableWithoutEnd(resp *http.Response, body *jsonBuffer) bool {
	//mutate:false TestResponseCanEndWithReset
	if resp.StatusCode > http.StatusMultipleChoices { // the body of 300 has the list of versions
		return true
	}
	//mutate:replace TestResponseCanEndWithReset hasJSON(resp) => true
	return resp.ContentLength < 0 && hasJSON(resp) && body.isDocument()
}

func hasJSON(resp *http.Response) bool {
	return strings.Contains(resp.Header.Get("Content-Type"), "json")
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
