package httpread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"glimpse/backends"
)

// ErrStalled is the cause of the cancellation when a server sends no data.
var ErrStalled = fmt.Errorf("the server has stopped sending: %w", backends.ErrUnavailable)

// Watchdog ends a request whose server is too slow. Only the time in which the caller waits for the server counts.
type Watchdog struct {
	Limit    time.Duration // for the beginning of the response, and then for each MinBytes
	MinBytes int           // so that single bytes don't keep a transfer open; 0: any data is enough
	Cause    error         // of the cancellation; nil: ErrStalled
	// Translate converts the errors of the body. It gets the context of the request, and may be nil.
	Translate func(context.Context, error) error
}

// Do calls send, which sends a request with the given context. Closing the body of the response ends this context.
func (d Watchdog) Do(ctx context.Context, send func(context.Context) (*http.Response, error)) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := d.start(ctx, cancel)
	resp, err := send(ctx)
	w.timer.Stop()
	if err != nil {
		cancel(nil)
		return nil, err
	}
	w.body, resp.Body = resp.Body, w
	return resp, nil
}

func (d Watchdog) start(ctx context.Context, cancel context.CancelCauseFunc) *WatchedBody {
	if d.Translate == nil {
		d.Translate = func(ctx context.Context, err error) error { return cmp.Or(context.Cause(ctx), err) }
	}
	timer := time.AfterFunc(d.Limit, func() { cancel(cmp.Or(d.Cause, ErrStalled)) })
	return &WatchedBody{watchdog: d, ctx: ctx, cancel: cancel, timer: timer, left: d.Limit}
}

// WatchedBody is a response body with a Watchdog.
type WatchedBody struct {
	watchdog Watchdog
	ctx      context.Context
	cancel   context.CancelCauseFunc
	body     io.ReadCloser
	timer    *time.Timer
	left     time.Duration // until the next MinBytes must have arrived
	received int           // of these bytes
}

// WatchBody watches the body of a request that already runs under ctx. cancel ends it, and fail is Watchdog.Translate.
func WatchBody(ctx context.Context, cancel context.CancelCauseFunc, body io.ReadCloser, limit time.Duration, fail func(context.Context, error) error) *WatchedBody {
	w := Watchdog{Limit: limit, Translate: fail}.start(ctx, cancel)
	w.timer.Stop()
	w.body = body
	return w
}

// SetLimit replaces Watchdog.Limit for the following reads.
func (w *WatchedBody) SetLimit(limit time.Duration) { w.watchdog.Limit, w.left = limit, limit }

// maxRead keeps a slow server from looking silent: inside a chunk of HTTP/1.1, a read returns only when its buffer is full.
const maxRead = 256 << 10

// Read returns io.EOF only if the body has the length from its header.
func (w *WatchedBody) Read(p []byte) (int, error) {
	// The HTTP client ends a cancelled request in the background. Until then, its body can give all data.
	if err := w.ctx.Err(); err != nil {
		return 0, w.watchdog.Translate(w.ctx, err)
	}
	start := time.Now()
	w.timer.Reset(w.left)
	//mutate:replace proxy/images/importing/fetch.TestSlowChunkIsNoSilence maxRead => len(p)
	n, err := w.body.Read(p[:min(len(p), maxRead)])
	w.timer.Stop()
	w.left -= time.Since(start)
	if w.received += n; w.received >= w.watchdog.MinBytes {
		w.received, w.left = 0, w.watchdog.Limit
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = w.watchdog.Translate(w.ctx, err)
	}
	return n, err
}

// Close ends the request.
func (w *WatchedBody) Close() error {
	w.timer.Stop()
	w.cancel(context.Canceled)
	return w.body.Close()
}

// CheckedBody is a response body with an expected length and an expected version.
type CheckedBody struct {
	io.Closer
	driver       string
	body         io.Reader
	remaining    int64 // -1: up to the end
	checkVersion func() error
	compared     bool // a complete body needs no checkVersion
	err          error
}

// CheckBody reads n bytes of body, or all of them if n is -1. A body that is too short ends with io.ErrUnexpectedEOF. With a
// validator, the function checkVersion returns an error if the object has changed since the request.
func CheckBody(driver string, body io.ReadCloser, n int64, validator string, checkVersion func() error) *CheckedBody {
	if validator == "" {
		checkVersion = func() error { return nil }
	}
	return &CheckedBody{Closer: body, driver: driver, body: body, remaining: n, checkVersion: checkVersion}
}

// UnlessCompared omits the check of a complete body under backends.WithCompared. It is for servers that replace an
// object as a whole, so that one response has the data of one version.
func (r *CheckedBody) UnlessCompared(ctx context.Context) *CheckedBody {
	r.compared = backends.IsCompared(ctx)
	return r
}

// Read calls checkVersion before the last bytes, because the object can change after a response has begun. It can't
// wait for io.EOF: callers that know the length never read so far.
func (r *CheckedBody) Read(p []byte) (int, error) {
	if r.err != nil || len(p) == 0 {
		return 0, r.err
	}
	if r.remaining > 0 && int64(len(p)) > r.remaining {
		p = p[:r.remaining]
	}
	n, err := r.body.Read(p)
	if r.remaining > 0 {
		r.remaining -= int64(n)
	}
	switch {
	case r.remaining == 0 && r.compared:
		r.err = io.EOF
	case r.remaining == 0 || r.remaining < 0 && errors.Is(err, io.EOF):
		r.err = io.EOF
		if serr := r.checkVersion(); serr != nil {
			r.err = serr
			return 0, serr
		}
		if n > 0 {
			return n, nil
		}
		return 0, io.EOF
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		// A server also ends the body early if the object's file gets shorter.
		if r.err = r.checkVersion(); !errors.Is(r.err, backends.ErrChanged) {
			r.err = fmt.Errorf("%s: %w", r.driver, io.ErrUnexpectedEOF)
		}
	case err != nil:
		r.err = err
	}
	return n, r.err
}
