package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/sync/singleflight"
)

// keystoneAddress matches the WWW-Authenticate header of a service that uses Keystone.
var keystoneAddress = regexp.MustCompile(`^Keystone uri=['"]([^'"]+)['"]`)

// Authenticator identifies callers with the Keystone that the upstream service names in its 401
// responses. If it names none, or if this node can't reach that Keystone, all callers are anonymous, and their
// permissions belong to their credentials. keystone contains the other settings.
func (c *Client) Authenticator(keystone identity.KeystoneConfig) identity.Authenticator {
	keystone.OwnTokens = true
	return &authenticator{client: c, keystone: keystone, retryDelay: time.Minute}
}

type authenticator struct {
	client     *Client
	keystone   identity.KeystoneConfig
	retryDelay time.Duration // between two attempts to reach Keystone
	search     singleflight.Group
	found      atomic.Pointer[identity.Authenticator]
}

// anonymous is used if the upstream service requires credentials that this node can't validate. The upstream service then
// decides about its own API, but nobody may use the API of this node.
type anonymous struct{ identity.Authenticator }

func (a anonymous) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	//mutate:false TestNodeWorksWithoutConnectionToKeystone
	if strings.HasPrefix(r.Path, "/glimpse/") {
		return identity.Identity{}, image.Errorf(image.Unavailable, "This node has no connection to Keystone.")
	}
	return a.Authenticator.Authenticate(ctx, r)
}

func (a *authenticator) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	if a.found.Load() == nil {
		if _, err, _ := a.search.Do("", func() (any, error) { return nil, a.find() }); err != nil {
			return identity.Identity{}, unavailable(err)
		}
	}
	return (*a.found.Load()).Authenticate(ctx, r)
}

// find asks the upstream service for the address of Keystone.
func (a *authenticator) find() error {
	if a.found.Load() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(a.client.tasks.ctx, a.client.cfg.checkTimeout)
	defer cancel()
	challenge, err := a.client.requestWithoutToken(ctx)
	if err != nil {
		return err
	}
	auth := identity.None()
	if challenge != "" {
		auth = anonymous{auth}
	}
	if m := keystoneAddress.FindStringSubmatch(challenge); m != nil {
		a.keystone.AuthURL = m[1]
		k, err := identity.Keystone(a.client.tasks.ctx, a.keystone)
		if err != nil {
			return err
		}
		if err := k.CheckConnection(ctx); err == nil {
			auth = k
			a.client.cfg.Log.Info("the tokens of callers are validated by the Keystone of the upstream service", "auth_url", m[1])
		} else {
			defer a.client.tasks.start(func(ctx context.Context) { a.awaitKeystone(ctx, k) })
			a.client.cfg.Log.Warn("this node can't reach the Keystone of the upstream service, so it asks the upstream service about each token. Instant boot and glimpse pull --raw don't work until it can. Set registry.ca_file, or auth.mode: keystone and auth.keystone.auth_url", "auth_url", m[1], "error", err)
		}
	}
	a.found.Store(&auth)
	return nil
}

// awaitKeystone uses Keystone as soon as this node can reach it.
func (a *authenticator) awaitKeystone(ctx context.Context, k *identity.KeystoneAuth) {
	for pause.For(ctx, a.retryDelay) == nil {
		if k.CheckConnection(ctx) == nil {
			auth := identity.Authenticator(k)
			a.found.Store(&auth)
			a.client.cfg.Log.Info("this node can reach the Keystone of the upstream service")
			return
		}
	}
	_ = k.Close()
}

// requestWithoutToken returns the WWW-Authenticate header of the upstream service. It is "" only if the service requires no
// credentials: some proxies refuse a request without this header.
func (c *Client) requestWithoutToken(ctx context.Context) (challenge string, err error) {
	resp, err := c.ask(ctx, "/v2/images?limit=1", sender{credentials: http.Header{}, validated: true}, "")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10) // for the next request on this connection
	challenge, code := resp.Header.Get("WWW-Authenticate"), resp.StatusCode
	switch {
	case code == http.StatusUnauthorized:
		need := Credentials
		if challenge == "" {
			need = IdentityHeaders
		}
		c.needs.Store(int32(need))
		//mutate:replace TestRefusalWithoutChallengeMakesNobodyAdmin challenge, "unknown" => challenge
		return cmp.Or(challenge, "unknown"), nil
	// Some load balancers answer 200 with a web page while no service works.
	case code == http.StatusOK && strings.Contains(resp.Header.Get("Content-Type"), "json"):
		c.needs.Store(int32(Nothing))
		return challenge, nil
	case code == http.StatusInternalServerError: // for example because its database does not work
		return "", fmt.Errorf("%w: it answered %d", errNotWorking, code)
	default:
		return "", fmt.Errorf("it answered %d to a request for images", code)
	}
}

// Need is what the upstream service requires from its callers.
type Need int32

// The needs. A service that refuses a request without asking for credentials probably trusts the headers of a proxy.
const (
	Nothing Need = iota + 1
	IdentityHeaders
	Credentials
)

// Needs returns what the upstream service requires from its callers. The node asks again until the answer is Credentials,
// so that it notices when the operator turns authentication on.
func (c *Client) Needs(ctx context.Context) (Need, error) {
	for Need(c.needs.Load()) != Credentials {
		err := c.Check(ctx)
		if err == nil || c.needs.Load() != 0 {
			break
		}
		if !c.IsSilent() || ctx.Err() != nil {
			return 0, unavailable(err)
		}
	}
	return Need(c.needs.Load()), nil
}

// Check returns an error if the upstream service does not answer like an Image service.
func (c *Client) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.checkTimeout)
	defer cancel()
	if _, err := c.requestWithoutToken(ctx); err != nil {
		return fmt.Errorf("registry.url: %w", err)
	}
	return nil
}

// StartCheck logs a warning if the address of the upstream service leads to another service. The node starts anyway, and
// reports an outage like any other.
func (c *Client) StartCheck() { c.tasks.start(c.reportWrongAddress) }

func (c *Client) reportWrongAddress(ctx context.Context) {
	err := c.Check(ctx)
	if ok, _ := c.Reachable(); ok && err != nil && !errors.Is(err, errNotWorking) && ctx.Err() == nil {
		c.wrongAddress.Do(func() { c.cfg.Log.Warn("the address in registry.url does not lead to an Image service", "error", err) })
	}
}

func (a *authenticator) Challenge() string {
	if auth := a.found.Load(); auth != nil {
		return (*auth).Challenge()
	}
	return ""
}

func (a *authenticator) Close() error {
	if auth := a.found.Load(); auth != nil {
		return (*auth).Close()
	}
	return nil
}
