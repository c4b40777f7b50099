package upstream

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/base/dial"
)

const (
	// probeInterval is the time between two requests that look for the end of an outage.
	probeInterval = time.Second
	probeTimeout  = 5 * time.Second
	// changeTimeout limits the wait for a response, after the last byte of the request. Some stores need minutes to
	// complete an upload.
	changeTimeout = 30 * time.Minute
	dialTimeout   = 5 * time.Second
)

// Client sends all requests to the upstream service, and knows whether the service works (outage.go).
type Client struct {
	cfg    *settings
	tasks  *tasks
	images *imageTable // shows the history which files come a second time

	name    string // of this process in headers Via
	base    *url.URL
	links   *regexp.Regexp // absolute links to the upstream service
	reads   *dial.Transport
	probes  *dial.Transport   // has short time limits
	changes http.RoundTripper // for requests with a body or an effect; opens a new connection for each

	requests requestTable
	queue    queue

	lastData     atomic.Int64 // Unix nanoseconds at which image data has last arrived
	wrongAddress sync.Once    // a wrong address is reported
	needs        atomic.Int32 // the Need in the last answer to a request without a token; 0: unknown

	mu          sync.Mutex
	unavailable time.Time // since when the upstream service does not answer; zero: it answers
	cause       error     // the last error of this outage
	probing     bool      // a task waits until the upstream service answers
}

func newClient(cfg *settings, t *tasks, images *imageTable) (*Client, error) {
	u, err := url.Parse(cfg.URL)
	if err != nil || u.Host == "" {
		return nil, errors.New("the address of the upstream service is not a URL")
	}
	u.Path = strings.TrimRight(u.Path, "/")
	// The dialer for short requests closes connections on which the server reads nothing for some seconds.
	// A Glance does that during an upload to a slow store.
	changes := newPatient(cfg.Transport, dial.Dialer{Timeout: dialTimeout}.DialContext)
	changes.DialContext = httpread.KeepEarlyAnswers(changes.DialContext)
	// DisableKeepAlives would add "Connection: close". A Glance then closes the connection before it has read the body of
	// a refused upload, and its response is lost.
	changes.MaxIdleConnsPerHost = -1
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	links := `(?i)https?://` + regexp.QuoteMeta(u.Host) + `(?:` + regexp.QuoteMeta(u.Path) + `)?(/|"|$)`
	return &Client{
		cfg: cfg, tasks: t, images: images, name: "glimpse-" + hex.EncodeToString(id), base: u, changes: changes,
		links:    regexp.MustCompile(links),
		reads:    dial.NewTransport(newPatient(cfg.Transport, cfg.Transport.DialContext)),
		probes:   dial.NewTransport(cfg.Transport),
		requests: requestTable{byName: map[string]*sharedRequest{}},
	}, nil
}

// HasPassed reports whether a request has already passed this node. Its headers Via name all nodes on its way.
func (c *Client) HasPassed(via []string) bool {
	return slices.ContainsFunc(via, func(v string) bool { return strings.Contains(v, c.name) })
}

// addVia adds this node to the nodes that a request has passed. Its name is new in each process, because the
// upstream service can be a Glimpse whose nodes have the same ids.
func (c *Client) addVia(h http.Header) { h.Add("Via", "1.1 "+c.name) }

// ReplaceLinks replaces absolute links to the upstream service by links to another endpoint. If a service
// without TLS answers with https, the client has used TLS: the upstream service trusts X-Forwarded-Proto.
func (c *Client) ReplaceLinks(text []byte, endpoint string) []byte {
	_, address, _ := strings.Cut(endpoint, "://")
	return c.links.ReplaceAllFunc(text, func(link []byte) []byte {
		endpoint, end := endpoint, ""
		if scheme, _, _ := strings.Cut(string(link), "://"); scheme == "https" && c.base.Scheme == "http" {
			endpoint = scheme + "://" + address
		}
		if i := bytes.LastIndexAny(link, `/"`); i == len(link)-1 {
			end = string(link[i:])
		}
		return []byte(endpoint + end)
	})
}

// send sends a request without changes. Its errors contain no header and no part of the target.
func (c *Client) send(ctx context.Context, q Request) (*http.Response, error) {
	u, err := url.ParseRequestURI(q.Target)
	if err != nil || u.RequestURI() != q.Target || u.Host != "" {
		u = &url.URL{Opaque: q.Target} // net/http sends it as it is
	}
	if u.Opaque == "" {
		if u.Path = c.base.Path + u.Path; u.RawPath != "" {
			u.RawPath = c.base.EscapedPath() + u.RawPath
		}
	} else {
		// Two slashes at the beginning would be a host name.
		u.Opaque = c.base.EscapedPath() + "/" + strings.TrimLeft(u.Opaque, "/")
	}
	u.Scheme, u.Host = c.base.Scheme, c.base.Host
	// A server may close an idle connection at any time, and a request that changes something can't be repeated.
	// Some servers take the body of a GET for the next request on the connection, which would be that of another client.
	t := c.changes
	if isRead(q) && q.Body == nil {
		t = c.reads
	}
	if ctx.Value(probeKey{}) != nil {
		t = c.probes
	}
	if q.Body == nil {
		q.Body = http.NoBody
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, c.base.String(), q.Body)
	if err != nil {
		return nil, errors.New("the request can't be forwarded")
	}
	r.URL, r.Host, r.Header, r.ContentLength = u, c.base.Host, q.Header, q.Size
	if r.Header.Get("User-Agent") == "" {
		r.Header["User-Agent"] = nil // net/http would add its own
	}
	return c.roundTrip(t, r, q)
}

// isOutage reports whether a status comes from a load balancer without a working service.
func isOutage(code int) bool {
	return code == http.StatusBadGateway || code == http.StatusServiceUnavailable || code == http.StatusGatewayTimeout
}

// get sends a GET request of this node with the credentials of a client.
func (c *Client) get(ctx context.Context, target string, credentials http.Header, byteRange string) (*http.Response, error) {
	h := credentials.Clone()
	if _, ok := h["Accept"]; !ok {
		h.Set("Accept", "*/*")
	}
	c.addVia(h)
	if byteRange != "" {
		h.Set("Range", byteRange)
	}
	return c.send(ctx, Request{Method: http.MethodGet, Target: target, Header: h})
}

// probeKey marks the context of a request that decides about an outage.
type probeKey struct{}

// ask is get for requests whose result shows whether the upstream service works. The image or the credentials of a
// client may be the reason for an error or a delay. So a probe without both decides about an outage.
func (c *Client) ask(ctx context.Context, target string, from sender, byteRange string) (*http.Response, error) {
	isProbe := from.validated && len(from.credentials) == 0
	if isProbe {
		ctx = context.WithValue(ctx, probeKey{}, true)
	} else {
		defer time.AfterFunc(c.cfg.checkTimeout/2, c.startProbe).Stop()
	}
	resp, err := c.get(ctx, target, from.credentials, byteRange)
	cause := err
	if err == nil && isOutage(resp.StatusCode) {
		cause = dial.Fault{Cause: fmt.Sprintf("it answered %d", resp.StatusCode)}
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled): // a timeout is an outage
	//mutate:replace TestFailedRequestOfClientIsNoOutage !isProbe => false
	case cause != nil && !isProbe:
		c.startProbe()
	default:
		c.recordAnswer(cause)
	}
	return resp, err
}
