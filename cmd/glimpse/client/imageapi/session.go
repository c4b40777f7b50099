package imageapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/config"
)

// requestTimeout limits requests that transfer no image data.
const requestTimeout = time.Minute

// maxResponse limits the size of a response without image data, in bytes.
const maxResponse = 16 << 20

// Session is a connection to an Image API. It is safe for concurrent use.
type Session struct {
	Endpoint string // without a slash at the end
	http     *http.Client

	mu    sync.Mutex
	token string // "" to send none
	renew func(ctx context.Context, old string) (string, error)

	slowNodes sync.Map // has the addresses for which isSlow is true
}

// newHTTPClient returns a client without HTTP/2, whose only connection would limit the rate of a transfer.
func newHTTPClient(secure *tls.Config, dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Client {
	if dial == nil {
		dial = (&net.Dialer{Timeout: 5 * time.Second, KeepAlive: 15 * time.Second}).DialContext
	}
	return &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dial,
			TLSClientConfig: secure, TLSHandshakeTimeout: 10 * time.Second, TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{},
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
func (s *Session) Close() { s.http.CloseIdleConnections() }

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
	if err != nil || resp.StatusCode != http.StatusUnauthorized || s.renew == nil {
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
	resp, err := s.http.Do(r)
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

// Login selects the Image API and the credentials. The OS_* variables replace empty fields, but not if a cloud is named:
// they may contain the token of another cloud.
type Login struct {
	Cloud             string // name in clouds.yaml
	Region, Interface string // they select the endpoint in the catalog, and win over files and variables
	Endpoint          string // URL of the Image API; "" for the one in Keystone's catalog
	Token             string
	// Dial connects to the Image API. nil: over TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// ErrNoLogin means that no flag and no variable names a cloud or an Image API.
var ErrNoLogin = Errorf(Usage, "no Image API is configured; set --os-cloud, --endpoint or the OS_* variables such as OS_AUTH_URL")

// Open finds the Image API and logs in. With an endpoint, it contacts Keystone only to get a token with credentials.
func Open(ctx context.Context, l Login) (*Session, error) {
	if l.Cloud == "" {
		l.Cloud = os.Getenv("OS_CLOUD")
		l.Endpoint = cmp.Or(l.Endpoint, os.Getenv("OS_IMAGE_ENDPOINT"), os.Getenv("OS_IMAGE_ENDPOINT_OVERRIDE"), os.Getenv("OS_IMAGE_URL"), os.Getenv("OS_ENDPOINT"))
		l.Token = cmp.Or(l.Token, os.Getenv("OS_TOKEN"), os.Getenv("OS_AUTH_TOKEN"))
	}
	a, err := findAccess(l.Cloud)
	if err != nil {
		return nil, &Error{Code: Usage, Msg: "invalid credentials or cloud", Err: err}
	}
	a.where.Region = cmp.Or(l.Region, a.where.Region)
	a.where.Availability = cmp.Or(gophercloud.Availability(l.Interface), a.where.Availability)
	l.Endpoint = cmp.Or(l.Endpoint, a.endpoint)
	if l.Token != "" {
		a.auth = gophercloud.AuthOptions{IdentityEndpoint: a.auth.IdentityEndpoint, TokenID: l.Token, Scope: a.auth.Scope}
	}
	s := &Session{token: l.Token}
	s.http = newHTTPClient(a.tls, l.Dial)
	none := strings.HasPrefix(a.kind, "no") || a.auth.IdentityEndpoint == "" || l.Token != ""
	if l.Endpoint != "" && none {
		s.Endpoint, err = normalizeEndpoint(l.Endpoint)
		return s, err
	}
	if a.auth.IdentityEndpoint == "" && l.Cloud != "" {
		return nil, Errorf(Usage, "the cloud %q has neither an auth_url nor an image_endpoint_override", l.Cloud)
	}
	if a.auth.IdentityEndpoint == "" {
		return nil, ErrNoLogin
	}
	if l.Token == "" && !slices.Contains(loginKinds, a.kind) {
		return nil, Errorf(Usage, "the login has the unsupported auth_type %q. Get a token with `openstack token issue`, and set OS_TOKEN", a.kind)
	}
	return s, s.authenticate(ctx, a.auth, a.where, a.tls, l.Endpoint)
}

// loginKinds contains the supported values of auth_type.
var loginKinds = []string{"", "password", "v3password", "v2password", "token", "v3token", "v3applicationcredential"}

// authenticate gets a token from Keystone. Without an endpoint, it also reads the catalog.
func (s *Session) authenticate(ctx context.Context, auth gophercloud.AuthOptions, where gophercloud.EndpointOpts, secure *tls.Config, endpoint string) error {
	auth.AllowReauth = auth.TokenID == ""
	p, err := config.NewProviderClient(ctx, auth, config.WithTLSConfig(secure))
	if err != nil {
		return keystoneError(err)
	}
	s.token = p.Token()
	if auth.AllowReauth {
		s.renew = func(ctx context.Context, old string) (string, error) {
			err := p.Reauthenticate(ctx, old)
			return p.Token(), err
		}
	}
	if endpoint == "" {
		c, err := openstack.NewImageV2(p, where)
		if err != nil {
			return &Error{Code: Usage, Msg: "Keystone's catalog has no Image service for this region and interface", Err: err}
		}
		endpoint = c.Endpoint
	}
	s.Endpoint, err = normalizeEndpoint(endpoint)
	return err
}

func keystoneError(err error) error {
	var code gophercloud.ErrUnexpectedResponseCode
	switch {
	case errors.As(err, &code) && code.Actual < 500:
		// The text of the library contains the whole response; the status is enough.
		return Errorf(NotAllowed, "Keystone rejects the credentials: %d %s", code.Actual, http.StatusText(code.Actual))
	case errors.As(err, &code):
		return Errorf(Unreachable, "Keystone answers %d %s", code.Actual, http.StatusText(code.Actual))
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		return &Error{Code: Unreachable, Msg: "Keystone does not answer", Err: u.Err}
	}
	return &Error{Code: Usage, Msg: "invalid credentials or cloud", Err: err}
}

// findAccess reads a cloud of clouds.yaml. Without a name, it reads the OS_* variables.
func findAccess(cloud string) (access, error) {
	if cloud == "" {
		return environment().access()
	}
	s, err := readCloud(cloud)
	if err != nil {
		return access{}, err
	}
	for _, k := range []string{"cacert", "cert", "key"} {
		s.merge(settings{k: os.Getenv("OS_" + strings.ToUpper(k))})
	}
	return s.access()
}

// normalizeEndpoint removes slashes and the API version from the end of the URL.
func normalizeEndpoint(text string) (string, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.User != nil {
		return "", Errorf(Usage, "the endpoint must be a URL such as http://127.0.0.1:9292")
	}
	u.Path = strings.TrimRight(strings.TrimSuffix(u.Path, "/v2"), "/")
	return u.String(), nil
}
