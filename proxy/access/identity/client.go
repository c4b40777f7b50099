package identity

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
)

// errUnknownToken means that a token is invalid, expired or revoked.
var errUnknownToken = errors.New("keystone does not know the token")

// errLoginFailed means that the node can't log in as the service user.
var errLoginFailed = errors.New("the service user can't log in")

// errOneToken marks a failed validation that does not prove an outage.
var errOneToken = errors.New("keystone has not validated this token")

// errForbiddenByPolicy is a 403 that names the rule for validations. Keystone also answers 403 for the token of an
// ended trust, but names no rule then.
var errForbiddenByPolicy = fmt.Errorf("%w", statusError(http.StatusForbidden))

const (
	validationRetryDelay = 100 * time.Millisecond // between the two attempts of one validation
	loginRetryDelay      = time.Second            // after a failed login
	// maxLoginRetryDelay is the longest delay after refused logins that can't lock the account. The delay doubles each
	// time.
	maxLoginRetryDelay = 30 * time.Second
)

// statusError is an unexpected status code of Keystone.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("keystone answered %d", int(s)) }

// client validates tokens as the service user. Its errors contain neither tokens nor passwords.
type client struct {
	http          *http.Client
	config        atomic.Pointer[KeystoneConfig]
	spare         atomic.Pointer[KeystoneConfig] // see PrepareCredentials; may be nil
	baseURL       string                         // root of the Identity API, with /v3 and without a slash at the end
	provider      *gophercloud.ProviderClient
	imageService  atomic.Pointer[CatalogService]
	validationURL atomic.Pointer[string]     // endpoint for validations: from the catalog, else baseURL
	countNodes    atomic.Pointer[func() int] // see ShareAccountWith
	refusal       pause.Refusal

	mu         sync.Mutex
	loginErr   error         // error of the last login
	failedAt   time.Time     // time of loginErr
	loginDelay time.Duration // delay until the next login
}

func newClient(c KeystoneConfig, h *http.Client) *client {
	k := &client{http: h, baseURL: V3URL(c.AuthURL)}
	k.config.Store(&c)
	k.validationURL.Store(&k.baseURL)
	k.countNodes.Store(new(func() int { return 1 }))
	k.provider = &gophercloud.ProviderClient{HTTPClient: *h, ReauthFunc: k.reauthenticate}
	k.provider.UseTokenLock()
	return k
}

// V3URL returns the root of version 3 of the Identity API for a URL with or without the version.
func V3URL(url string) string {
	return strings.TrimSuffix(strings.TrimRight(url, "/"), "/v3") + "/v3"
}

// userWaitsKey marks the context of a validation for a user.
type userWaitsKey struct{}

// IsRefusedPassword reports whether a failed login with a password can count towards Keystone's lockout.
func IsRefusedPassword(err error) bool {
	if r, ok := errors.AsType[*rejection](err); ok {
		return r.status == http.StatusUnauthorized
	}
	return errors.Is(RedactError(err), statusError(http.StatusUnauthorized))
}

// reauthenticate gets a token for the service user, once for all requests that wait for one. After a failed login, it
// returns the same error until the delay has passed.
func (k *client) reauthenticate(ctx context.Context) error {
	k.mu.Lock()
	err, failedAt, delay := k.loginErr, k.failedAt, k.loginDelay
	k.mu.Unlock()
	if err != nil && time.Since(failedAt) < delay {
		return err
	}
	err = k.refusal.Err((*k.countNodes.Load())(), ctx.Value(userWaitsKey{}) != nil)
	//mutate:false TestRefusedPasswordIsRarelyRepeated
	if err != nil {
		return err
	}
	config := k.config.Load()
	err = k.loginOrChangeOver(ctx, config)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.config.Load() != config {
		return err // the credentials have changed in the meantime, so the next login needs no delay
	}
	k.loginErr, k.failedAt, k.loginDelay = err, time.Now(), loginRetryDelay
	if _, ok := errors.AsType[*rejection](err); ok {
		k.loginDelay = pause.Double(delay, loginRetryDelay, maxLoginRetryDelay)
	}
	if err == nil {
		k.refusal.Clear()
	} else if config.ApplicationCredentialID == "" && IsRefusedPassword(err) {
		k.refusal.Record(err)
	}
	return err
}

// setCredentials changes the credentials for the next login, and ends the delay after a failed one.
func (k *client) setCredentials(c KeystoneConfig) {
	k.mu.Lock()
	if k.loginErr == nil && reflect.DeepEqual(authOptions(*k.config.Load()), authOptions(c)) {
		k.mu.Unlock()
		return
	}
	k.config.Store(&c)
	k.loginErr, k.loginDelay = nil, 0
	k.refusal.Clear()
	k.mu.Unlock()
	k.provider.SetToken("")
}

// checkLogin validates the service user's own token.
func (k *client) checkLogin(ctx context.Context) error {
	if k.provider.Token() == "" {
		if err := k.provider.Reauthenticate(ctx, ""); err != nil {
			return RedactError(err)
		}
	}
	_, err := k.requestValidation(ctx, k.provider.Token(), "")
	if errors.Is(err, errUnknownToken) {
		return nil // the token has just expired, and the client has a new one
	}
	return err
}

func (k *client) login(ctx context.Context, c KeystoneConfig) error {
	plain := &gophercloud.ServiceClient{
		ProviderClient: &gophercloud.ProviderClient{HTTPClient: *k.http}, Endpoint: k.baseURL + "/",
	}
	opts := authOptions(c)
	r := tokens.Create(ctx, plain, &opts)
	if r.Err != nil {
		err := RedactError(r.Err)
		if s, ok := errors.AsType[statusError](err); ok && isRejection(int(s)) {
			err = newLoginRejection(int(s), c)
		}
		return fmt.Errorf("%w: %w", errLoginFailed, err)
	}
	if err := k.provider.SetTokenAndAuthResult(r); err != nil {
		return fmt.Errorf("%w: %w", errLoginFailed, RedactError(err))
	}
	k.readCatalog(r, c)
	return nil
}

func authOptions(c KeystoneConfig) tokens.AuthOptions {
	if c.ApplicationCredentialID != "" {
		return tokens.AuthOptions{
			ApplicationCredentialID: c.ApplicationCredentialID, ApplicationCredentialSecret: c.ApplicationCredentialSecret.Reveal(),
		}
	}
	opts := c.UserLogin()
	opts.Scope = tokens.Scope{ProjectName: c.ProjectName, DomainName: c.ProjectDomainName}
	if c.ProjectDomainID != "" {
		opts.Scope.DomainID, opts.Scope.DomainName = c.ProjectDomainID, ""
	}
	return opts
}

// UserLogin returns the options for a login with the password of the service user, without a scope.
func (c KeystoneConfig) UserLogin() tokens.AuthOptions {
	opts := tokens.AuthOptions{Username: c.Username, Password: c.Password.Reveal(), DomainName: c.UserDomainName}
	if c.UserDomainID != "" {
		opts.DomainID, opts.DomainName = c.UserDomainID, ""
	}
	return opts
}

// CatalogService is a service in Keystone's catalog.
type CatalogService struct {
	Name string
	URLs map[string]string // by interface: admin, internal and public
}

// readCatalog remembers the endpoint for validations, unless the catalog has none for the interface and the region. It also
// remembers the Image service.
func (k *client) readCatalog(r tokens.CreateResult, c KeystoneConfig) {
	catalog, err := r.ExtractServiceCatalog()
	if err != nil {
		return
	}
	if url := findEndpoint(catalog.Entries, "identity", c.Interface, c.RegionName); url != "" && c.Interface != "" {
		url = V3URL(url)
		k.validationURL.Store(&url)
	}
	k.noteImageService(catalog.Entries, c.RegionName)
}

// validateToken returns errUnknownToken for an invalid token. After a failure, a probe decides whether the error is
// errOneToken, or concerns all tokens.
func (k *client) validateToken(ctx context.Context, token, service string) (tokenInfo, error) {
	ctx = context.WithValue(ctx, userWaitsKey{}, true)
	v, err := k.requestValidation(ctx, token, service)
	if isFailure(err) && !errors.Is(err, errLoginFailed) && pause.For(ctx, validationRetryDelay) == nil {
		// The first answer stands if the time does not suffice for a second one.
		if again, errAgain := k.requestValidation(ctx, token, service); ctx.Err() == nil {
			v, err = again, errAgain
		}
	}
	r, refused := errors.AsType[*rejection](err)
	if !isFailure(err) || errors.Is(err, errLoginFailed) || refused && r.byPolicy {
		return v, err
	}
	switch probeErr := k.probe(ctx); {
	case isFailure(probeErr) && ctx.Err() == nil: // after a timeout, WatchLogin has sent its own probe
		return v, probeErr
	case refused:
		return v, errUnknownToken
	}
	return v, fmt.Errorf("%w: %w", errOneToken, err)
}

// isFailure reports whether Keystone has not decided about a token.
func isFailure(err error) bool { return err != nil && !errors.Is(err, errUnknownToken) }

// probe validates a token that belongs to no caller.
func (k *client) probe(ctx context.Context) error {
	if !k.config.Load().OwnTokens {
		return k.checkLogin(ctx)
	}
	_, err := k.requestValidation(ctx, "glimpse-probe", "")
	return err
}

func (k *client) requestValidation(ctx context.Context, token, service string) (tokenInfo, error) {
	provider, own := k.provider, k.config.Load().OwnTokens
	if own {
		provider = &gophercloud.ProviderClient{HTTPClient: *k.http, TokenID: cmp.Or(service, token)}
	} else if k.provider.Token() == "" {
		if err := k.provider.Reauthenticate(ctx, ""); err != nil {
			return tokenInfo{}, RedactError(err)
		}
	}
	url := *k.validationURL.Load() + "/auth/tokens?nocatalog"
	if service != "" {
		url += "&allow_expired=1"
	}
	keystone := &gophercloud.ServiceClient{ProviderClient: provider}
	var a tokenResponse
	//nolint:bodyclose // gophercloud reads and closes the body of what it decodes
	_, err := keystone.Get(ctx, url, &a, &gophercloud.RequestOpts{
		MoreHeaders: map[string]string{"X-Subject-Token": token, "OpenStack-Identity-Access-Rules": "1"},
		OkCodes:     []int{http.StatusOK, http.StatusNonAuthoritativeInfo},
	})
	err = RedactError(err)
	s, _ := errors.AsType[statusError](err)
	switch code := int(s); {
	case errors.Is(err, errLoginFailed):
		return tokenInfo{}, err
	case code == http.StatusNotFound, code == http.StatusBadRequest, code == http.StatusRequestHeaderFieldsTooLarge:
		return tokenInfo{}, errUnknownToken
	case own && isRejection(code): // the token can't prove itself, which says nothing about the node
		return tokenInfo{}, errUnknownToken
	case isRejection(code):
		return tokenInfo{}, &rejection{
			status: code, byPolicy: errors.Is(err, errForbiddenByPolicy),
			advice: "that the service user in auth.keystone has the role service or admin in its project",
		}
	case err != nil:
		return tokenInfo{}, err
	}
	return a.tokenInfo()
}

// RedactError removes the bodies of Keystone's responses from an error, because they may repeat tokens and passwords.
func RedactError(err error) error {
	var unexpected gophercloud.ErrUnexpectedResponseCode
	var login *gophercloud.ErrUnableToReauthenticate
	var after *gophercloud.ErrErrorAfterReauthentication
	switch {
	case errors.As(err, &login) && login.ErrReauth != nil:
		return RedactError(login.ErrReauth)
	case errors.As(err, &after) && after.ErrOriginal != nil:
		return RedactError(after.ErrOriginal)
	case errors.As(err, &unexpected):
		if unexpected.Actual == http.StatusForbidden && bytes.Contains(unexpected.Body, []byte(":validate_token")) {
			return errForbiddenByPolicy
		}
		return statusError(unexpected.Actual)
	}
	return err
}

// Catalog finds the endpoints of services in Keystone's catalog, with the token of a user.
type Catalog struct {
	HTTP    *http.Client // must limit the responses and follow no redirects; see NewHTTPClient
	AuthURL string       // with or without /v3; "": there is no Keystone
}

// ErrNoEndpoint means that the catalog has no endpoint for a service, interface and region.
var ErrNoEndpoint = errors.New("Keystone's catalog has no such endpoint")

// Endpoint returns the URL of a service, in any region if region is "". Its errors have neither token nor response.
func (c Catalog) Endpoint(ctx context.Context, token secret.Text, service, iface, region string) (string, error) {
	if c.AuthURL == "" {
		return "", errors.New("there is no Keystone in the configuration")
	}
	keystone := &gophercloud.ServiceClient{ProviderClient: &gophercloud.ProviderClient{HTTPClient: *c.HTTP, TokenID: token.Reveal()}}
	var answer struct{ Catalog []tokens.CatalogEntry }
	//nolint:bodyclose // gophercloud reads and closes the body that it decodes
	if _, err := keystone.Get(ctx, V3URL(c.AuthURL)+"/auth/catalog", &answer, nil); err != nil {
		return "", fmt.Errorf("catalog: %w", RedactError(err))
	}
	if url := findEndpoint(answer.Catalog, service, iface, region); url != "" {
		return url, nil
	}
	return "", fmt.Errorf("%w: %s, interface %.64q, region %.64q", ErrNoEndpoint, service, iface, region)
}

// findEndpoint returns the URL of a service, or "". An empty region matches all regions.
func findEndpoint(catalog []tokens.CatalogEntry, service, iface, region string) string {
	for _, s := range catalog {
		for _, e := range s.Endpoints {
			if s.Type == service && e.Interface == iface && e.URL != "" && (region == "" || strings.EqualFold(e.Region, region) || strings.EqualFold(e.RegionID, region)) {
				return e.URL
			}
		}
	}
	return ""
}
