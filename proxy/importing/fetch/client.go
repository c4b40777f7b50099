package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/image"
)

// Limits end downloads that do not get on.
type Limits struct {
	Size    int64         // largest file in bytes; 0: no limit
	Silence time.Duration // longest time without data from the server; 0: 30 s
	Rate    int64         // least bytes per second, as an average of a minute in which the client waits for the server; 0: 16 KiB
	// RetryDelay follows an attempt to continue that brought no data, and doubles each time; 0: 500 ms.
	RetryDelay time.Duration
}

const (
	defaultSilence    = 30 * time.Second
	defaultRate       = 16 << 10
	defaultRetryDelay = 500 * time.Millisecond
	lookupTimeout     = 5 * time.Second
)

// Client downloads files. Several goroutines may use it.
type Client struct {
	http   *http.Client
	rules  *Rules // nil: the URLs come from a trusted source
	guard  *httpread.Guard
	limits Limits
	// immutable files never change, so a download continues without an ETag.
	immutable bool
}

// New returns a client for URLs that users give.
func New(r Rules, l Limits) *Client {
	r = r.normalize()
	c := &Client{rules: &r, guard: httpread.NewGuard(r.AllowedHosts...), limits: l.withDefaults()}
	c.guard.DenyNetworks(r.networks()...)
	//mutate:replace cmd/glimpse/node.TestImportsUseConfiguredProxy Proxy: r.Proxy, =>
	t, err := httpread.NewTransport(httpread.TransportConfig{Proxy: r.Proxy, Timeout: c.limits.Silence}, c.guard)
	if err != nil {
		panic(err) // there is no CA file, and the configuration has checked the proxy
	}
	//mutate:replace cmd/glimpse/node.TestConfiguredRulesHoldDuringImports , CheckRedirect: c.checkRedirect =>
	c.http = &http.Client{Transport: t, CheckRedirect: c.checkRedirect}
	return c
}

// NewTrusted returns a client for image data at URLs from a trusted source, such as Keystone's catalog. No rules
// apply to them. It follows no redirects, which would send the headers to another server. Image data never changes,
// so a download continues without an ETag.
func NewTrusted(t http.RoundTripper, l Limits) *Client {
	return &Client{limits: l.withDefaults(), immutable: true, http: &http.Client{
		Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// NewForUser returns a client for a command that downloads the URLs of its own user. No rules apply to them. It uses the proxy
// of the environment.
func NewForUser() *Client {
	t := http.DefaultTransport.(*http.Transport).Clone()
	return &Client{limits: Limits{}.withDefaults(), http: &http.Client{Transport: t, CheckRedirect: httpread.CheckRedirect}}
}

func (l Limits) withDefaults() Limits {
	l.Silence = cmp.Or(l.Silence, defaultSilence)
	l.Rate = cmp.Or(l.Rate, defaultRate)
	l.RetryDelay = cmp.Or(l.RetryDelay, defaultRetryDelay)
	return l
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Check returns an Invalid error for a forbidden URL or host address. It waits up to 5 s for a DNS answer.
func (c *Client) Check(uri string) error {
	u, err := c.parse(uri)
	if err != nil || c.guard == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	switch err := c.guard.CheckHost(ctx, u.Hostname()); {
	case err == nil:
		return nil
	case c.rules.Proxy != "":
		return refuse("its host has no address that may be used here. If only the proxy can resolve the name, " +
			"the operator must add it to import.allowed_hosts")
	}
	return errAddress
}

// errAddress is the same for unknown and for refused hosts. Otherwise users could find out internal names.
var errAddress = refuse("its host has no address that may be used here")

func (c *Client) parse(uri string) (*url.URL, error) {
	u, err := url.Parse(uri)
	if err != nil { // the error contains the URL
		return nil, refuse("it is not a valid URL")
	}
	if c.rules == nil {
		return u, nil
	}
	return u, c.rules.check(u)
}

// ownHeaders are the headers that the client itself sets.
var ownHeaders = []string{"Accept-Encoding", "User-Agent", "Range", "If-Range"}

func (c *Client) checkRedirect(r *http.Request, via []*http.Request) error {
	if err := httpread.CheckRedirect(r, via); err != nil {
		return err
	}
	//mutate:false TestRulesApplyToRedirects
	if err := c.rules.check(r.URL); err != nil {
		return fmt.Errorf("%w: %w", httpread.ErrRedirect, err)
	}
	if r.URL.Host != via[0].URL.Host { // the headers of the caller may hold a token
		for name := range r.Header {
			if !slices.Contains(ownHeaders, name) {
				r.Header.Del(name)
			}
		}
	}
	return nil
}

// Open starts a download. h has additional headers or is nil. size is -1 if it is not announced. If the data is
// incomplete or has changed, the body ends with an error, never with io.EOF. One goroutine at a time may read it. The
// caller must close it, also during a Read.
func (c *Client) Open(ctx context.Context, uri string, h http.Header) (body io.ReadCloser, size int64, err error) {
	u, err := c.parse(uri)
	if err != nil {
		return nil, 0, err
	}
	b := &download{client: c, first: u.String(), header: h}
	ctx, b.stop = context.WithTimeoutCause(ctx, maxDuration, errDuration)
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	b.url = b.first
	resp, stream, err := b.request() //nolint:bodyclose // the end of the context closes it
	if err == nil {
		err = b.begin(resp)
	}
	if err != nil {
		b.Close()
		return nil, 0, err
	}
	b.stream = stream
	return b, b.size, nil
}

// translateError converts an error of the HTTP client to an image.Error without the URL.
func translateError(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	var known *image.Error
	switch {
	case errors.Is(cause, httpread.ErrStalled):
		return image.Wrap(image.Unavailable, cause, "The server has stopped sending. Try again later.")
	case cause != nil:
		return cause
	case errors.Is(err, httpread.ErrRedirect):
		if errors.As(err, &known) {
			return image.Errorf(image.Invalid, "The server redirects to another URI. %s", known.Msg)
		}
		return image.Errorf(image.Invalid, "The download failed: %w.", httpread.RemoveURL(err))
	case errors.Is(err, httpread.ErrForbidden):
		return errAddress
	}
	return image.Wrap(image.Unavailable, httpread.SanitizeError(err, "HTTP"), "The server can't be reached, or its answer is not valid.")
}
