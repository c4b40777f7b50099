package swift

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"glimpse/backends"
	"glimpse/backends/httpread"
)

// Headers of objects and large objects.
const (
	metaUpload = "X-Object-Meta-Glimpse-Upload"
	metaSize   = "X-Object-Meta-Glimpse-Size"
	headerDLO  = "X-Object-Manifest"
	headerSLO  = "X-Static-Large-Object"
)

// errIncompleteListing: the server builds a large object from a listing, which can be outdated.
var errIncompleteListing = fmt.Errorf("swift: the server does not see all segments of the object: %w", backends.ErrUnavailable)

// parseInfo returns the size and the validator of an object from a response header.
func parseInfo(h http.Header, size int64) (backends.Info, error) {
	//mutate:false TestUploadThatSpansTwoServersFails
	if want := h.Get(metaSize); want != "" && want != strconv.FormatInt(size, 10) {
		return backends.Info{}, errIncompleteListing
	}
	tag := "e" + strings.Trim(h.Get("ETag"), `"`)
	if tag == "e" || size < 0 {
		tag = "t" + h.Get("X-Timestamp")
	}
	if tag == "t" || len(tag) > 200 {
		return backends.Info{Size: size}, nil
	}
	return backends.Info{Size: size, Validator: tag + " " + strconv.FormatInt(size, 10)}, nil
}

// Stat sends a HEAD request for the object.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return backends.Info{}, err
	}
	_, i, err := s.headObject(ctx, p)
	return i, err
}

func (s *Store) headObject(ctx context.Context, p objectRef) (http.Header, backends.Info, error) {
	h, err := s.requestHeader(ctx, p, request{method: http.MethodHead, container: p.container, object: p.object})
	if err != nil {
		return nil, backends.Info{}, s.checkContainer(ctx, p, err)
	}
	size, err := strconv.ParseInt(h.Get("Content-Length"), 10, 64)
	if err != nil || size < 0 {
		size = -1
	}
	i, err := parseInfo(h, size)
	return h, i, err
}

// checkContainer distinguishes a missing object from a missing container: that is an error of the configuration or
// the account. Only containers of other tenants are deleted with their image.
func (s *Store) checkContainer(ctx context.Context, p objectRef, err error) error {
	if !errors.Is(err, backends.ErrNotFound) || p.storage != "" {
		return err
	}
	// A response to a HEAD request can have a body, which would remain on the connection.
	var page []entry
	cerr := s.getJSON(ctx, p, request{method: http.MethodGet, container: p.container, query: url.Values{"format": {"json"}, "limit": {"1"}}}, pageBytes, &page)
	switch {
	case errors.Is(cerr, backends.ErrNotFound):
		return fmt.Errorf("swift: container %s does not exist: %w", p.container, backends.ErrUnavailable)
	case cerr != nil:
		return cerr
	}
	return err
}

// Open reads a range of an object.
func (s *Store) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return nil, err
	}
	same := func() error { return s.checkVersion(ctx, p, validator) }
	if n == 0 {
		return http.NoBody, same()
	}
	v := version{p, validator}
	if l := s.cachedLayout(v); l.covers(off, n) {
		r, err := s.openSegments(ctx, v, l, off, n)
		if !errors.Is(err, backends.ErrChanged) && !errors.Is(err, backends.ErrNotFound) {
			return r, err
		}
		s.disableLayout(v)
	}
	body, h, size, err := s.getObject(ctx, p, validator, off, n)
	if err != nil {
		return nil, err
	}
	if n > 0 {
		s.loadLayout(ctx, v, h)
	}
	if n < 0 && size >= 0 {
		n = size - off
	}
	if n == 0 {
		body.Close()
		return http.NoBody, same()
	}
	return httpread.CheckBody("swift", body, n, validator, same).UnlessCompared(ctx), nil
}

// getObject requests a range. It also returns the size of the whole object (-1: unknown).
func (s *Store) getObject(ctx context.Context, p objectRef, validator string, off, n int64) (*httpread.WatchedBody, http.Header, int64, error) {
	c := request{method: http.MethodGet, container: p.container, object: p.object, header: map[string]string{"Accept-Encoding": "identity"}}
	if span := httpread.RangeHeader(off, n); span != "" {
		c.header["Range"] = span
	}
	read, cancel := context.WithCancelCause(ctx)
	resp, err := s.sendRequest(read, p, c) //nolint:bodyclose // the reader closes it
	if err != nil {
		cancel(nil)
		return nil, nil, 0, err
	}
	body := httpread.WatchBody(read, cancel, resp.Body, s.config.Timeout, translateError)
	size, err := checkResponse(resp, validator, off, n)
	if err != nil {
		body.Close()
		return nil, nil, 0, s.checkContainer(ctx, p, err)
	}
	return body, resp.Header, size, nil
}

// checkVersion returns an error if the object does not exist or has changed.
func (s *Store) checkVersion(ctx context.Context, p objectRef, validator string) error {
	_, i, err := s.headObject(ctx, p)
	if err == nil && validator != "" && i.Validator != validator {
		err = fmt.Errorf("swift: %w", backends.ErrChanged)
	}
	return err
}

// checkResponse checks the range and the version. It returns the size of the whole object (-1: unknown).
func checkResponse(resp *http.Response, validator string, off, n int64) (size int64, err error) {
	got, rangeErr := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	switch resp.StatusCode {
	case http.StatusOK:
		if off > 0 || n > 0 {
			return 0, fmt.Errorf("swift: %w", httpread.ErrRange)
		}
		size = resp.ContentLength
	case http.StatusPartialContent:
		if rangeErr != nil || got.First != off {
			return 0, fmt.Errorf("swift: %w", httpread.ErrRange)
		}
		size = got.Size
	case http.StatusRequestedRangeNotSatisfiable:
		if n < 0 && rangeErr == nil && got.First < 0 && got.Size == off {
			return off, nil // the range begins at the end of the object
		}
		return 0, statusError(resp)
	default:
		if resp.StatusCode/100 == 2 {
			return 0, fmt.Errorf("swift: status %d", resp.StatusCode)
		}
		return 0, statusError(resp)
	}
	i, err := parseInfo(resp.Header, size)
	if err == nil && validator != "" && i.Validator != validator {
		err = fmt.Errorf("swift: %w", backends.ErrChanged)
	}
	return size, err
}
