package swift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"

	"github.com/ncw/swift/v2"
)

// maxAccounts limits the number of cached credentials from locations.
const maxAccounts = 256

// session is the result of a login.
type session struct {
	token, storage string
	expires        time.Time // zero: unknown or too soon; the store then uses the token until the server refuses it
}

// account is a user with its current token. Others wait while one goroutine logs in.
type account struct {
	s         *Store
	loginLock chan struct{} // a channel, so that waiting goroutines can be cancelled
	refusal   pause.Refusal

	mu struct {
		sync.Mutex
		cred Credentials
		session
		logins int
		failed error // error of the last login
	}
}

func (s *Store) newAccount(c Credentials) *account {
	a := &account{s: s, loginLock: make(chan struct{}, 1)}
	a.mu.cred = c
	return a
}

// locationAccount returns the account for credentials from a location. It is never one of the store's own, which can
// change with the configuration.
func (s *Store) locationAccount(c Credentials) *account {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.mu.accounts[c]; a != nil {
		return a
	}
	if len(s.mu.accounts) >= maxAccounts {
		clear(s.mu.accounts)
	}
	a := s.newAccount(c)
	s.mu.accounts[c] = a
	return a
}

// SetAccounts replaces the credentials for all later logins, also of running uploads and downloads.
func (s *Store) SetAccounts(all map[string]Credentials) error {
	if _, ok := all[s.config.Reference]; !ok {
		return fmt.Errorf("swift: the reference %q has no credentials", s.config.Reference)
	}
	for ref, c := range all {
		if err := c.validate(); err != nil {
			return fmt.Errorf("swift: account %s: %w", ref, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	own := make(map[string]*account, len(all))
	for ref, c := range all {
		allowHost(s.guard, c.AuthURL)
		if own[ref] = s.mu.own[ref]; own[ref] == nil {
			own[ref] = s.newAccount(c)
		}
		own[ref].setCredentials(c)
	}
	s.mu.own = own
	for _, a := range s.mu.accounts {
		a.refusal.Clear()
	}
	return nil
}

// ShareAccountWith sets the function that counts the nodes with the same accounts. The more nodes there are, the longer
// each node waits after a refused password.
func (s *Store) ShareAccountWith(countNodes func() int) { s.countNodes.Store(&countNodes) }

func (s *Store) nodeCount() int {
	if count := s.countNodes.Load(); count != nil {
		return (*count)()
	}
	return 1
}

// ownAccount returns the account for uploads.
func (s *Store) ownAccount() *account { return s.accountByReference(s.config.Reference) }

// accountByReference returns a configured account, or nil.
func (s *Store) accountByReference(name string) *account {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.own[name]
}

func (a *account) credentials() Credentials {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.cred
}

// setCredentials replaces the credentials, and permits a login at once. If they differ, it discards the token.
func (a *account) setCredentials(c Credentials) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusal.Clear()
	if a.mu.cred != c {
		a.mu.cred, a.mu.session, a.mu.failed = c, session{}, nil
	}
}

func (a *account) cachedSession() (g session, logins int, failed error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	g = a.mu.session
	if !g.expires.IsZero() && time.Until(g.expires) < a.s.config.ExpireSoon {
		g = session{}
	}
	return g, a.mu.logins, a.mu.failed
}

// dropToken discards a refused token, unless another login has replaced it.
func (a *account) dropToken(token string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.token == token {
		a.mu.session = session{}
	}
}

// getSession returns a valid token. Waiting goroutines share the login of another one, with its error.
func (a *account) getSession(ctx context.Context) (session, error) {
	g, before, _ := a.cachedSession()
	if g.token != "" {
		return g, nil
	}
	select {
	case a.loginLock <- struct{}{}:
	case <-ctx.Done():
		return session{}, context.Cause(ctx)
	}
	defer func() { <-a.loginLock }()
	g, logins, failed := a.cachedSession()
	if g.token != "" {
		return g, nil
	}
	if logins != before && failed != nil {
		return session{}, failed
	}
	refused := a.refusal.Err(a.s.nodeCount(), true) // also for probes: users get an error until a probe succeeds
	//mutate:false TestRefusedPasswordIsNotRepeatedUntilReload
	if refused != nil {
		return session{}, refused
	}
	cred := a.credentials()
	g, err := a.s.login(ctx, cred)
	if ctx.Err() == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.mu.cred == cred { // otherwise SetAccounts has replaced them during the login
			a.mu.session, a.mu.failed = g, err
			a.mu.logins++
			a.recordLogin(cred, err)
		}
	}
	return g, err
}

// recordLogin delays the next login if this one counts towards Keystone's lockout. Application credentials and Swift's
// own authentication have no lockout.
func (a *account) recordLogin(c Credentials, err error) {
	if err == nil {
		a.refusal.Clear()
	} else if c.Version > 1 && c.AppID == "" && errors.Is(err, errUnauthorized) {
		a.refusal.Record(err)
	}
}

var errUnauthorized = fmt.Errorf("swift: %w: status %d", dial.NoLogin, http.StatusUnauthorized)

// login requests a token. Only this uses the connection of the library.
func (s *Store) login(ctx context.Context, c Credentials) (session, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	conn := &swift.Connection{
		AuthUrl: loginURL(c.AuthURL, c.Version), AuthVersion: c.Version, UserName: c.User, ApiKey: c.Key.Reveal(), UserAgent: userAgent,
		Region: s.config.Region, EndpointType: swift.EndpointType(s.config.EndpointType),
		Transport: loginTransport{s.transport, c.Version == 3}, ConnectTimeout: time.Hour, // ctx has the timeout
	}
	switch {
	case c.AppID != "":
		conn.UserName, conn.ApiKey = "", ""
		conn.ApplicationCredentialId, conn.ApplicationCredentialSecret = c.AppID, c.AppSecret.Reveal()
	case c.Version > 1:
		conn.Tenant, conn.UserName, _ = strings.Cut(c.User, ":")
		conn.Domain, conn.DomainId, conn.TenantDomain, conn.TenantDomainId = c.UserDomainName, c.UserDomainID, c.ProjectDomainName, c.ProjectDomainID
	}
	err := conn.Authenticate(ctx)
	g := session{conn.AuthToken, conn.StorageUrl, conn.Expires}
	g.storage = cmp.Or(s.config.Endpoint, g.storage)
	if err != nil && (g.token == "" || g.storage == "") {
		return session{}, loginError(ctx, err)
	}
	u, err := url.Parse(g.storage)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return session{}, errors.New("swift: the login response contains no storage URL")
	}
	s.guard.AllowHost(u.Hostname())
	g.storage = strings.TrimRight(g.storage, "/")
	if time.Until(g.expires) < s.config.ExpireSoon {
		g.expires = time.Time{} // a clock is wrong, or the tokens expire very soon
	}
	return g, nil
}

// loginError removes the parts of the response that the library adds to its errors.
func loginError(ctx context.Context, err error) error {
	if errors.Is(err, errUnauthorized) {
		return errUnauthorized
	}
	var se *swift.Error
	if !errors.As(err, &se) || se.StatusCode == 0 {
		if ctx.Err() == nil && se != nil {
			return errors.New("swift: the login response contains no storage URL for this region and endpoint type")
		}
		return translateError(ctx, err)
	}
	switch code := se.StatusCode; {
	case code == http.StatusUnauthorized:
		return errUnauthorized
	case code == http.StatusForbidden:
		return fmt.Errorf("swift: %w: status %d", dial.NoLogin, code)
	case code == http.StatusTooManyRequests, code == statusRateLimit:
		return httpread.SlowDownError("swift: login", code, nil)
	case code >= 500, code == http.StatusRequestTimeout:
		return fmt.Errorf("swift: login: %w: status %d", backends.ErrUnavailable, code)
	default:
		return fmt.Errorf("swift: login: status %d", code)
	}
}

// maxLoginResponse limits the response to a login. Service catalogs have some kilobytes.
const maxLoginResponse = 4 << 20

var errRedirect = errors.New("the server sends a redirect")

// loginTransport limits the response. It follows no redirects, because the credentials would go with them.
type loginTransport struct {
	base http.RoundTripper
	// After a 401, the library sends the login again, and Keystone counts both. Only version 2 has a second form to try.
	endsAtRefusal bool
}

func (t loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.base.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	//mutate:false TestRefusedPasswordIsNotRepeatedUntilReload
	if t.endsAtRefusal && resp.StatusCode == http.StatusUnauthorized {
		discardBody(resp)
		return nil, errUnauthorized
	}
	if resp.StatusCode/100 == 3 && resp.StatusCode != http.StatusMultipleChoices {
		resp.Body.Close()
		return nil, errRedirect
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(resp.Body, maxLoginResponse), resp.Body}
	return resp, nil
}
