package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/dial"
)

// Config configures the connections to the servers.
type Config struct {
	CAFile   string `yaml:"ca_file" is:"file"`    // PEM file with trusted CAs; "": those of the system
	Insecure bool   `yaml:"insecure" rare:"true"` // true: do not check certificates
	// HTTP proxy: a URL, or the word environment to use http_proxy, https_proxy and no_proxy. The proxy then decides which
	// servers users can reach; "": none
	Proxy httpread.Proxy `yaml:"proxy"`
	// further servers that locations may name, in addition to import.allowed_hosts. All ports except
	// import.disallowed_ports are allowed for them. A server on this machine or with a link-local address needs its own
	// entry, not a pattern
	AllowedHosts []string `yaml:"allowed_hosts" rare:"true"`

	Timeout  time.Duration          `yaml:"-"` // limit for the start of a response, and for a pause in its body; 0: 30 s
	Breaking backends.BreakerConfig `yaml:"-"`

	// CheckProposed refuses URLs that users may not add, and redirects to them. So do DeniedNetworks. Accepted
	// locations have no further rules.
	CheckProposed  func(*url.URL) error `yaml:"-"`
	DeniedNetworks []netip.Prefix       `yaml:"-"`
}

// Store reads from any server.
type Store struct {
	client    *http.Client
	proposals *http.Client // for locations that are not accepted yet
	check     func(*url.URL) error
	timeout   time.Duration
}

var _ backends.Store = (*Store)(nil)

// Open checks the configuration. It connects to no server.
func Open(c Config) (*Store, error) {
	c.Timeout = cmp.Or(c.Timeout, httpread.DefaultTimeout)
	if c.CheckProposed == nil {
		c.CheckProposed = func(*url.URL) error { return nil }
	}
	s := &Store{timeout: c.Timeout, check: c.CheckProposed}
	breakers := backends.NewBreakers(c.Breaking)
	var err error
	if s.client, err = newClient(c, breakers, nil, httpread.CheckRedirect); err != nil {
		return nil, err
	}
	s.proposals, err = newClient(c, breakers, c.DeniedNetworks, func(r *http.Request, via []*http.Request) error {
		if err := httpread.CheckRedirect(r, via); err != nil {
			return err
		}
		//mutate:false TestRulesApplyToProposedLocations
		if err := s.check(r.URL); err != nil {
			return fmt.Errorf("%w: %w", httpread.ErrRedirect, err)
		}
		return nil
	})
	return s, err
}

func newClient(c Config, b *backends.Breakers, denied []netip.Prefix, checkRedirect func(*http.Request, []*http.Request) error) (*http.Client, error) {
	guard := httpread.NewGuard(c.AllowedHosts...)
	guard.DenyNetworks(denied...)
	transport := httpread.TransportConfig{CAFile: c.CAFile, Insecure: c.Insecure, Proxy: c.Proxy, ProxyDecides: true, Timeout: c.Timeout}
	t, err := httpread.NewTransport(transport, guard)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	return &http.Client{Transport: breakerTransport{dial.NewTransport(t), b}, CheckRedirect: checkRedirect}, nil
}

// Caps returns the abilities of a read-only store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{ReadOnly: true, Ranged: true, Validators: true}
}

// Create is not supported.
func (s *Store) Create(context.Context, string, int64) (backends.Writer, error) {
	return nil, fmt.Errorf("http: create: %w", errors.ErrUnsupported)
}

// Delete is not supported.
func (s *Store) Delete(context.Context, backends.Locator) error {
	return fmt.Errorf("http: delete: %w", errors.ErrUnsupported)
}

// Pending is not supported.
func (s *Store) Pending(context.Context, func(backends.Locator, time.Time) error) error {
	return fmt.Errorf("http: list unfinished uploads: %w", errors.ErrUnsupported)
}

// Abort is not supported.
func (s *Store) Abort(context.Context, backends.Locator) error {
	return fmt.Errorf("http: abort: %w", errors.ErrUnsupported)
}

// Close closes idle connections.
func (s *Store) Close() error {
	s.client.CloseIdleConnections()
	s.proposals.CloseIdleConnections()
	return nil
}

// Stat sends a HEAD request. Some servers refuse it, for example for URLs signed for GET, and some send no size. Then
// it requests the first byte, or begins to read.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (info backends.Info, err error) {
	for _, c := range []struct {
		method string
		header http.Header
	}{{http.MethodHead, nil}, {http.MethodGet, http.Header{"Range": {"bytes=0-0"}}}, {http.MethodGet, nil}} {
		resp, err := s.sendRequest(ctx, c.method, at, c.header)
		if err != nil {
			return backends.Info{}, err
		}
		resp.Body.Close()
		size := resp.ContentLength
		switch code := resp.StatusCode; {
		case code == http.StatusOK:
		case code == http.StatusPartialContent:
			if _, size, err = parseContentRange(resp); err != nil {
				return backends.Info{}, err
			}
		case code == http.StatusRequestedRangeNotSatisfiable && c.header != nil: // the object is empty
			size = 0
		case c.method == http.MethodHead && slices.Contains(headRefusals, code):
			continue
		default:
			return backends.Info{}, httpread.StatusError("http", code, resp.Header)
		}
		if info = (backends.Info{Size: size, Validator: versionOf(resp, size)}); size >= 0 {
			break
		}
	}
	return info, nil
}

// headRefusals are the statuses of servers that may accept a GET request for the same URL.
var headRefusals = []int{http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented, http.StatusBadRequest}

// sendRequest sends one request. The caller closes the body.
func (s *Store) sendRequest(ctx context.Context, method string, at backends.Locator, h http.Header) (*http.Response, error) {
	u, err := url.Parse(at.Reveal())
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("http: the location is not an HTTP URL")
	}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, errors.New("http: the location is not an HTTP URL")
	}
	maps.Copy(r.Header, h)
	r.Header.Set("Accept-Encoding", "identity")
	r.Header.Set("User-Agent", "glimpse")
	client := s.client
	if backends.IsProposedLocation(ctx) {
		if err := s.check(u); err != nil {
			return nil, fmt.Errorf("http: %w", err)
		}
		client = s.proposals
	}
	resp, err := client.Do(r)
	if err != nil {
		return nil, translateError(ctx, err)
	}
	if e := resp.Header.Get("Content-Encoding"); e != "" && e != "identity" {
		resp.Body.Close()
		return nil, errors.New("http: the server sends the object only in a compressed form")
	}
	return resp, nil
}

// translateError converts an error of the HTTP client, without the URL, which is the location.
func translateError(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, httpread.ErrStalled) {
		return fmt.Errorf("http: %w", cause)
	}
	if cause != nil {
		return cause
	}
	if r := findRefusal(err); r != nil {
		return fmt.Errorf("http: %w", r)
	}
	if errors.Is(err, httpread.ErrForbidden) || errors.Is(err, httpread.ErrRedirect) {
		return fmt.Errorf("http: %w", httpread.RemoveURL(err))
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("http: %w", io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("http: %w: %w", backends.ErrUnavailable, httpread.SanitizeError(err, "HTTP"))
}
