package quota

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"sync"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
	"github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"
)

const (
	limitsTTL      = 5 * time.Second // a changed limit takes effect after this time
	limitsTimeout  = 10 * time.Second
	awayPause      = 30 * time.Second // after an error, known limits apply for this time without a request
	cachedProjects = 10_000
)

// Keystone reads unified limits from OpenStack's identity service. It shows those of a project only to the role
// reader for the whole system, which the service user therefore needs.
type Keystone struct {
	endpointID string // "": found by type and region
	provider   *gophercloud.ProviderClient
	cache      *lru.Cache[string, cachedLimits]
	flight     singleflight.Group // by project; all callers wait for one request
	refusal    pause.Refusal

	mu      sync.Mutex
	config  identity.KeystoneConfig
	service *endpoint // nil: not read yet
	away    time.Time // of the last error
}

type cachedLimits struct {
	limits Limits
	at     time.Time
}

// endpoint identifies the Image service in Keystone.
type endpoint struct {
	ServiceID string `json:"service_id"`
	RegionID  string `json:"region_id"`
}

// NewKeystone returns a LimitSource. It sends no request yet.
func NewKeystone(c identity.KeystoneConfig) (*Keystone, error) {
	h, err := identity.NewHTTPClient(c)
	if err != nil {
		return nil, err
	}
	k := &Keystone{endpointID: c.LimitEndpointID, config: c}
	if k.cache, err = lru.New[string, cachedLimits](cachedProjects); err != nil {
		return nil, err
	}
	k.provider = &gophercloud.ProviderClient{HTTPClient: *h, ReauthFunc: k.login}
	k.provider.UseTokenLock()
	return k, nil
}

// Close closes the connections.
func (k *Keystone) Close() { k.provider.HTTPClient.CloseIdleConnections() }

// SetCredentials changes the credentials for the next login.
func (k *Keystone) SetCredentials(c identity.KeystoneConfig) {
	k.mu.Lock()
	changed := !reflect.DeepEqual(systemLogin(k.config), systemLogin(c))
	k.config = c
	k.mu.Unlock()
	k.refusal.Clear()
	if changed {
		k.provider.SetToken("")
	}
}

func systemLogin(c identity.KeystoneConfig) tokens.AuthOptions {
	opts := c.UserLogin()
	opts.Scope = tokens.Scope{System: true}
	return opts
}

// login gets a token with the scope of the whole system.
func (k *Keystone) login(ctx context.Context) error {
	err := k.refusal.Err(1, true)
	//mutate:false TestRefusedPasswordIsNotRepeatedForEachRequest
	if err != nil {
		return err
	}
	k.mu.Lock()
	c := k.config
	k.mu.Unlock()
	opts := systemLogin(c)
	plain := &gophercloud.ServiceClient{ProviderClient: &gophercloud.ProviderClient{HTTPClient: k.provider.HTTPClient}, Endpoint: identity.V3URL(c.AuthURL) + "/"}
	err = k.provider.SetTokenAndAuthResult(tokens.Create(ctx, plain, &opts))
	if err == nil {
		k.refusal.Clear()
	} else if identity.IsRefusedPassword(err) {
		k.refusal.Record(err)
	}
	return err
}

// Limits returns the limits of a project. While Keystone does not answer, it returns the last known ones.
func (k *Keystone) Limits(ctx context.Context, project string) (Limits, error) {
	known, ok := k.cache.Get(project)
	if ok && (time.Since(known.at) < limitsTTL || k.isAway()) {
		return known.limits, nil
	}
	read, err, _ := k.flight.Do(project, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limitsTimeout) // other callers wait for the answer, too
		defer cancel()
		l, err := k.read(ctx, project)
		if err == nil {
			k.cache.Add(project, cachedLimits{l, time.Now()})
			return l, nil
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		k.away = time.Now()
		return nil, err
	})
	switch {
	case err == nil:
		return read.(Limits), nil
	case ok:
		return known.limits, nil
	}
	return nil, image.Wrap(image.Unavailable, err, "The limits of the project can't be read from Keystone.")
}

// isAway reports whether Keystone has not answered recently.
func (k *Keystone) isAway() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Since(k.away) < awayPause
}

// Check returns an error if the service user can't read limits, or if limits are not registered.
func (k *Keystone) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	l, err := k.read(ctx, "none")
	if err != nil {
		return fmt.Errorf("api.use_keystone_limits: %w", err)
	}
	for _, r := range resources {
		if _, ok := l[r]; !ok {
			return fmt.Errorf("api.use_keystone_limits: Keystone has no registered limit %s for the Image service, so it counts as 0", r)
		}
	}
	return nil
}

// read reads the limits of a project. As in Glance, a limit that is not registered is 0.
func (k *Keystone) read(ctx context.Context, project string) (Limits, error) {
	e, err := k.findEndpoint(ctx)
	if err != nil {
		return nil, err
	}
	query := url.Values{"service_id": {e.ServiceID}}
	if e.RegionID != "" {
		query.Set("region_id", e.RegionID)
	}
	type limit struct {
		Name    Resource `json:"resource_name"`
		Default int64    `json:"default_limit"`
		Own     int64    `json:"resource_limit"`
	}
	var all struct {
		Registered []limit `json:"registered_limits"`
		Limits     []limit `json:"limits"` // of the project
	}
	if err := k.get(ctx, "/registered_limits?"+query.Encode(), &all); err != nil {
		return nil, err
	}
	query.Set("project_id", project)
	if err := k.get(ctx, "/limits?"+query.Encode(), &all); err != nil {
		return nil, err
	}
	if len(all.Registered) == 0 { // the service may have been created again, with another id
		k.mu.Lock()
		k.service = nil
		k.mu.Unlock()
	}
	l := Limits{}
	for _, r := range all.Registered {
		l[r.Name] = r.Default
	}
	for _, r := range all.Limits {
		l[r.Name] = r.Own
	}
	return l, nil
}

// findEndpoint returns the Image service for which the limits are registered.
func (k *Keystone) findEndpoint(ctx context.Context) (endpoint, error) {
	k.mu.Lock()
	found, region := k.service, k.config.RegionName
	k.mu.Unlock()
	if found != nil {
		return *found, nil
	}
	var e endpoint
	var err error
	if k.endpointID != "" {
		var one struct{ Endpoint endpoint }
		err = k.get(ctx, "/endpoints/"+url.PathEscape(k.endpointID), &one)
		e = one.Endpoint
	} else {
		e, err = k.searchEndpoint(ctx, region)
	}
	if err != nil {
		return e, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.service = &e
	return e, nil
}

// searchEndpoint finds an endpoint of the Image service in the region; "": in any region.
func (k *Keystone) searchEndpoint(ctx context.Context, region string) (endpoint, error) {
	var services struct{ Services []struct{ ID string } }
	if err := k.get(ctx, "/services?type=image", &services); err != nil {
		return endpoint{}, err
	}
	for _, s := range services.Services {
		var all struct{ Endpoints []endpoint }
		if err := k.get(ctx, "/endpoints?service_id="+url.QueryEscape(s.ID), &all); err != nil {
			return endpoint{}, err
		}
		for _, e := range all.Endpoints {
			if region == "" || e.RegionID == region {
				return e, nil
			}
		}
	}
	return endpoint{}, fmt.Errorf("Keystone has no endpoint of the Image service in region %q; set auth.keystone.limit_endpoint_id", region)
}

// get reads a document of the Identity API. Its errors contain no answers, which may repeat credentials.
func (k *Keystone) get(ctx context.Context, path string, to any) error {
	if k.provider.Token() == "" {
		if err := k.provider.Reauthenticate(ctx, ""); err != nil {
			return fmt.Errorf("the service user can't log in with the scope of the system: %w", identity.RedactError(err))
		}
	}
	k.mu.Lock()
	root := identity.V3URL(k.config.AuthURL)
	k.mu.Unlock()
	service := &gophercloud.ServiceClient{ProviderClient: k.provider}
	//nolint:bodyclose // gophercloud reads and closes the body of what it decodes
	_, err := service.Get(ctx, root+path, to, &gophercloud.RequestOpts{OkCodes: []int{http.StatusOK}})
	return identity.RedactError(err)
}
