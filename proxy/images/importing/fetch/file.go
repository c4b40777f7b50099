package fetch

import (
	"context"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/registry/image"
)

// Options change a download.
type Options struct {
	Header http.Header // additional headers, or nil
	// DetectsCut means that the caller notices missing data, for example by a hash. The server then need not announce the end.
	DetectsCut bool
}

// File is a download that has begun. If the data is incomplete or has changed, the body ends with an error, never with io.EOF.
// One goroutine at a time may read the body. The caller must close it, also during a Read.
type File struct {
	Body      io.ReadCloser
	Size      int64         // -1: not announced
	Redirects []*url.URL    // the targets in their order; they may hold credentials
	Name      string        // from Content-Disposition, or ""
	Age       time.Duration // of the copy that a proxy has sent, although the request forbids copies
}

// Get starts a download.
func (c *Client) Get(ctx context.Context, uri string, o Options) (File, error) {
	u, err := c.parse(uri)
	if err != nil {
		return File{}, err
	}
	b := &download{client: c, first: u.String(), options: o, patience: c.limits.Patience}
	ctx, b.stop = context.WithTimeoutCause(ctx, maxDuration, errDuration)
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	b.url = b.first
	start := time.Now()
	resp, stream, err := b.request() //nolint:bodyclose // the end of the context closes it
	b.patience -= time.Since(start)
	if err == nil {
		err = b.begin(resp)
	}
	if err != nil {
		b.Close()
		return File{}, err
	}
	b.stream = stream
	f := File{Body: b, Size: b.size, Name: attachmentName(resp.Header.Get("Content-Disposition"))}
	for r := resp.Request; r.Response != nil; r = r.Response.Request {
		f.Redirects = append(f.Redirects, r.URL)
	}
	slices.Reverse(f.Redirects)
	if seconds, err := strconv.ParseUint(resp.Header.Get("Age"), 10, 31); err == nil && c.seesProxy(resp.Request.URL) {
		f.Age = time.Duration(seconds) * time.Second
	}
	return f, nil
}

// Open is Get for a caller that needs only the data. h has additional headers or is nil.
func (c *Client) Open(ctx context.Context, uri string, h http.Header) (body io.ReadCloser, size int64, err error) {
	f, err := c.Get(ctx, uri, Options{Header: h})
	return f.Body, f.Size, err
}

// OpenExpecting is Open for a caller that compares the data with the expected hash, unless that is "".
func (c *Client) OpenExpecting(ctx context.Context, uri string, expected image.FileHash) (body io.ReadCloser, size int64, err error) {
	//mutate:replace cmd/glimpse/commands.TestServerWithoutLengthNeedsHash expected != "" => true
	f, err := c.Get(ctx, uri, Options{DetectsCut: expected != ""})
	return f.Body, f.Size, err
}

// looseName finds the name in headers that break the standard: without a type, or with spaces and no quotes.
var looseName = regexp.MustCompile(`(?i)\bfilename\s*=\s*"?([^";]+)`)

func attachmentName(disposition string) string {
	if _, parameters, err := mime.ParseMediaType(disposition); err == nil {
		return parameters["filename"]
	}
	if m := looseName.FindStringSubmatch(disposition); m != nil {
		return strings.TrimSpace(m[1])
	}
	return ""
}
