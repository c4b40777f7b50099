package swift

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
)

const userAgent = "glimpse"

var (
	errNoAnswer  = fmt.Errorf("swift: the server does not respond: %w", backends.ErrUnavailable)
	errConflict  = errors.New("swift: status 409")
	errForbidden = errors.New("swift: the user lacks the rights for this request, which a role in Swift's operator_roles gives")
	errCorrupted = fmt.Errorf("swift: the data were damaged during the transfer: %w", backends.ErrUnavailable)
)

// request is a request for a container or an object.
type request struct {
	method, container, object string
	query                     url.Values
	header                    map[string]string
	body                      [][]byte
	sent                      *backends.PartBody // reads body; requestHeader sets it
	call                      backends.Call      // set for a segment
}

// sendRequest uses the token of the account. If it is refused, it logs in again once. The caller closes the body.
func (s *Store) sendRequest(ctx context.Context, p objectRef, c request) (*http.Response, error) {
	if p.token != "" {
		resp, err := s.sendWithSession(ctx, session{token: p.token.Reveal(), storage: p.storage}, c)
		if err != nil || resp.StatusCode != http.StatusUnauthorized {
			return resp, err
		}
		discardBody(resp) // the token of the user has expired during the upload
	}
	for try := 0; ; try++ {
		g, err := p.account.getSession(ctx)
		if err != nil {
			return nil, err
		}
		if p.storage != "" {
			if !sameServer(p.storage, g.storage) {
				return nil, errors.New("swift: the location is on another server than this store")
			}
			g.storage = p.storage
		}
		resp, err := s.sendWithSession(ctx, g, c)
		if err != nil || resp.StatusCode != http.StatusUnauthorized || try > 0 {
			return resp, err
		}
		discardBody(resp)
		p.account.dropToken(g.token)
	}
}

func (s *Store) sendWithSession(ctx context.Context, g session, c request) (*http.Response, error) {
	to := g.storage + "/" + url.PathEscape(c.container)
	if c.container == "" {
		to = g.storage
	}
	if c.object != "" {
		to += "/" + quotePath(c.object)
	}
	if c.query != nil {
		to += "?" + c.query.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, c.method, to, nil)
	if err != nil {
		return nil, errors.New("swift: the storage URL is invalid")
	}
	for k, v := range c.header {
		r.Header.Set(k, v)
	}
	// Ceph's gateway sends data beyond the end of a large object, which would begin the next response.
	r.Close = c.method == http.MethodHead || c.method == http.MethodGet && !s.config.NoReplace
	r.Header.Set("X-Auth-Token", g.token)
	r.Header.Set("User-Agent", userAgent)
	// This header is not sent. It lets the HTTP client repeat the request after an idle connection was closed, as
	// Swift does after it has refused a body.
	r.Header["X-Idempotency-Key"] = nil
	if c.method == http.MethodPut {
		setBody(r, c)
	}
	resp, err := s.client.Do(r)
	if err != nil {
		return nil, translateError(r.Context(), err)
	}
	return resp, nil
}

// setBody adds the buffers as the body of the request.
func setBody(r *http.Request, c request) {
	if len(c.body) == 0 || c.sent.Size() == 0 {
		r.Body = http.NoBody
		return
	}
	r.ContentLength = c.sent.Size()
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(c.sent.NewReader()), nil }
	r.Body, _ = r.GetBody()
	r.Header.Set("Expect", "100-continue")
}

// requestHeader returns the header of the response. Each status except 2xx is an error.
func (s *Store) requestHeader(ctx context.Context, p objectRef, c request) (http.Header, error) {
	// The timeout applies to the whole request. Each piece of a body starts it again.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(2*s.config.Timeout, func() { cancel(errNoAnswer) })
	defer silent.Stop()
	c.sent = backends.NewPartBody(c.body, func() { silent.Reset(2 * s.config.Timeout) })
	defer c.sent.Detach()
	resp, err := s.sendRequest(ctx, p, c)
	if err != nil {
		return nil, err
	}
	defer discardBody(resp)
	if resp.StatusCode/100 != 2 {
		if c.method == http.MethodPut {
			return resp.Header, putError(resp, p.token != "")
		}
		return resp.Header, statusError(resp)
	}
	if c.method == http.MethodHead && resp.ContentLength >= 0 { // the header is missing with HTTP/2 and some proxies
		resp.Header.Set("Content-Length", strconv.FormatInt(resp.ContentLength, 10))
	}
	return resp.Header, nil
}

// retryRequest repeats a request of an upload while the server is unavailable.
func (s *Store) retryRequest(ctx context.Context, p objectRef, c request) (http.Header, error) {
	return s.retries().Call(ctx, func() (h http.Header, err error) {
		err = s.fallback.Do(ctx, c.call, func() (err error) { h, err = s.requestHeader(ctx, p, c); return err })
		return h, err
	})
}

func (s *Store) retries() backends.Retries {
	return backends.Retries{Max: s.config.Retries, Within: time.Hour, Patience: s.config.Timeout}
}

// discardBody reads a small rest of the body, so that the connection can be reused.
func discardBody(resp *http.Response) {
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10)
	resp.Body.Close()
}

// translateError converts an error of the HTTP client, without the URL.
func translateError(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	if errors.Is(err, errRedirect) {
		return fmt.Errorf("swift: %w", httpread.RemoveURL(err))
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("swift: %w: %w", backends.ErrUnavailable, io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("swift: %w: %w", backends.ErrUnavailable, httpread.SanitizeError(err, "HTTP"))
}

// statusRateLimit is a status that only Swift uses.
const statusRateLimit = 498

func statusError(resp *http.Response) error {
	switch code := resp.StatusCode; code {
	case http.StatusConflict:
		return errConflict
	case http.StatusRequestEntityTooLarge, http.StatusInsufficientStorage:
		return fmt.Errorf("swift: %w: status %d", backends.ErrFull, code)
	case http.StatusUnprocessableEntity:
		return errCorrupted
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w: status %d", errForbidden, code)
	case http.StatusTooManyRequests, statusRateLimit:
		return httpread.SlowDownError("swift", code, resp.Header)
	case http.StatusServiceUnavailable:
		return backends.NewBusyError(httpread.ParseRetryAfter(resp.Header), fmt.Errorf("swift: status %d", code))
	default:
		return httpread.StatusError("swift", code, nil)
	}
}

// putError separates the condition of the store from the limits of one object, or of a tenant's account.
func putError(resp *http.Response, asTenant bool) error {
	switch code := resp.StatusCode; {
	case code == http.StatusRequestEntityTooLarge && (asTenant || saysTooLarge(resp)):
		return fmt.Errorf("swift: %w: status %d", backends.ErrOverLimit, code)
	case code == http.StatusMethodNotAllowed, code == http.StatusForbidden && !asTenant: // 405: Swift's middleware read_only
		return fmt.Errorf("%w: %w", backends.ErrNotWritable, statusError(resp))
	}
	return statusError(resp)
}

// saysTooLarge reads the body, because a quota and an oversized object have the same status.
func saysTooLarge(resp *http.Response) bool {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // without the body, the status decides
	text = bytes.ToLower(text)
	return bytes.Contains(text, []byte("large")) && !bytes.Contains(text, []byte("quota"))
}
