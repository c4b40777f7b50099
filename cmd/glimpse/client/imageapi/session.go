package imageapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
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

// requestTimeout limits requests that transfer no image data.
const requestTimeout = time.Minute

// handshakeTimeout limits a TLS handshake.
const handshakeTimeout = 10 * time.Second

// maxResponse limits the size of a response without image data, in bytes.
const maxResponse = 16 << 20

// Session is a connection to an Image API. It is safe for concurrent use.
type Session struct {
	Endpoint  string // without a slash at the end
	ProjectID string // of the token; "" if it has none, or if Keystone was not asked
	ForCopies bool   // the downloads don't count as a use of their images; set it before the first one
	http      *http.Client
	passcode  bool                        // the login has used one
	toNodes   atomic.Pointer[http.Client] // for other servers than the endpoint, from the first health check on

	mu    sync.Mutex
	token string // "" to send none
	renew func(ctx context.Context, old string) (string, error)
	// omitted has the nodes that the last ListNodes has left out, because they failed the health check.
	omitted  []candidate
	obstacle error // see NodeObstacle

	slowNodes           sync.Map    // has the addresses for which isSlow is true
	compressesDownloads atomic.Bool // see CompressDownloads
	zstdNodes           sync.Map    // has the known results of AcceptsZstd, by the address

	hasAdminRole bool // of the token; false if Keystone was not asked
}

// newHTTPClient returns a client without HTTP/2. HTTP/2 uses a single connection, which would limit the rate of a transfer.
func newHTTPClient(secure *tls.Config, open func(ctx context.Context, network, address string) (net.Conn, error)) *http.Client {
	if open == nil {
		open = dial.Dialer{Timeout: 5 * time.Second}.DialContext
	}
	open = httpread.KeepEarlyAnswers(open)
	return &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: httpread.CheckTunnel, DialContext: open,
			TLSClientConfig: secure, TLSHandshakeTimeout: handshakeTimeout, TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{},
			MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute, ExpectContinueTimeout: 5 * time.Second,
			// Reads that are longer than the buffer go directly to the memory of the caller.
			DisableCompression: true, ReadBufferSize: 16 << 10, WriteBufferSize: 256 << 10, MaxResponseHeaderBytes: 64 << 10,
		},
		// Go's client would send the token to the target of the redirect.
		//mutate:replace TestTokenIsNotSentAfterRedirect http.ErrUseLastResponse => nil
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Close closes idle connections.
func (s *Session) Close() {
	s.http.CloseIdleConnections()
	cmp.Or(s.toNodes.Load(), s.http).CloseIdleConnections()
}

// request describes an HTTP request. The body is json, which is encoded, or the result of newUpload.
type request struct {
	method, base, path string
	header             http.Header
	json               any
	newUpload          func() (io.Reader, error) // called again for each attempt
	size               int64                     // of the upload; -1 if unknown
}

// send sends a request, and again if the token has expired. The caller checks the status of the response.
func (s *Session) send(ctx context.Context, q request) (*http.Response, error) {
	token := s.currentToken()
	resp, err := s.sendOnce(ctx, q, token)
	if err != nil || resp.StatusCode != http.StatusUnauthorized || s.renew == nil || s.isPathRefused(ctx, q, token) {
		return resp, err
	}
	fresh, err := s.renew(ctx, token)
	if err != nil {
		resp.Body.Close()
		return nil, keystoneError(err)
	}
	s.mu.Lock()
	s.token = fresh
	s.mu.Unlock()
	resp.Body.Close()
	return s.sendOnce(ctx, q, fresh)
}

func (s *Session) currentToken() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.token
}

func (s *Session) sendOnce(ctx context.Context, q request, token string) (*http.Response, error) {
	var body io.Reader
	var err error
	switch {
	case q.json != nil:
		var b []byte
		b, err = json.Marshal(q.json) // it replaces invalid UTF-8, for example in the name of a file
		body = bytes.NewReader(b)
	case q.newUpload != nil:
		if body, err = q.newUpload(); q.size == 0 {
			body = http.NoBody
		}
	}
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, q.method, q.base+q.path, body)
	if err != nil {
		return nil, &Error{Code: Usage, Msg: "can't create the request", Err: err}
	}
	if q.newUpload != nil {
		r.ContentLength = q.size
	} else if q.json != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	maps.Copy(r.Header, q.header)
	if token != "" {
		r.Header.Set("X-Auth-Token", token)
	}
	client := s.http
	if q.base != s.Endpoint {
		client = cmp.Or(s.toNodes.Load(), client)
	}
	resp, err := client.Do(r)
	if isDropped(err) && strings.HasPrefix(q.path, extensionPrefix) {
		err = fmt.Errorf("%w at the extension %s", requestCause(ctx, err), r.URL.Path)
	}
	if err != nil {
		return nil, unreachableError(r.URL.Host, requestCause(ctx, err))
	}
	return resp, nil
}

// requestCause returns the reason for a failed request, without the URL. The body of the request may have given the reason.
func requestCause(ctx context.Context, err error) error {
	if why := context.Cause(ctx); why != nil {
		return why
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// answer is a response without image data.
type answer struct {
	host   string
	status int // 0: there is no response
	header http.Header
	body   []byte
}

// fetch sends a request and reads the response. It returns an error for any status except those in want.
func (s *Session) fetch(ctx context.Context, q request, want ...int) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := s.send(ctx, q)
	if err != nil {
		return a, err
	}
	a = answer{host: resp.Request.URL.Host, status: resp.StatusCode, header: resp.Header}
	if !slices.Contains(want, a.status) {
		return a, responseError(resp)
	}
	defer resp.Body.Close()
	if a.body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponse)); err != nil {
		err = unreachableError(a.host, err)
	}
	return a, err
}

// callJSON is fetch for a JSON response.
func (s *Session) callJSON(ctx context.Context, q request, want int, into any) error {
	a, err := s.fetch(ctx, q, want)
	if err != nil || into == nil {
		return err
	}
	if err := json.Unmarshal(a.body, into); err != nil {
		return &Error{Code: Unreachable, Msg: a.host + " does not send valid JSON; check the endpoint", Err: err}
	}
	return nil
}

// apiVersion matches the end of a URL such as http://glance:9292/v2.
var apiVersion = regexp.MustCompile(`/v2(\.[0-9]+)?$`)

// normalizeEndpoint removes slashes and the API version from the end of the URL.
func normalizeEndpoint(text string) (string, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.User != nil {
		return "", Errorf(Usage, "the endpoint must be a URL such as http://127.0.0.1:9292")
	}
	u.Path = strings.TrimRight(apiVersion.ReplaceAllString(u.Path, ""), "/")
	return u.String(), nil
}
