package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/links"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/api"
	"glimpse/proxy/api/imageschema"
	"glimpse/proxy/images/signature"
	"glimpse/proxy/upstream"
	"glimpse/registry"
	"glimpse/registry/base/yamlfile"
)

// newAPIConfig returns the settings of the Image API that all nodes have.
func (n *Node) newAPIConfig(ctx context.Context, auth identity.Authenticator) (api.Config, error) {
	n.onClose(func(context.Context) error { return auth.Close() })
	c := n.config
	var err error
	if n.policy, err = policyfiles.Open(c, n.log); n.policy == nil {
		return api.Config{}, err
	}
	if err != nil {
		n.log.ErrorContext(ctx, "some policy rules have mistakes: the node refuses every request that needs them or a rule that refers to them. Correct the files; no restart is necessary", "error", err)
	}
	if err := n.openCompression(); err != nil {
		return api.Config{}, err
	}
	n.notifier = newNotifier(c, n.notifier.targets, n.db.Events, n.id, n.metrics, n.log)
	return api.Config{
		Auth: n.tracer.Authenticator(auth), Policy: n.policy.Engine,
		Options: c.API.Options, ClientLimits: c.Limits.ClientLimits, SendRate: &n.sendRate, CORS: c.CORS,
		MaxLists: min(max(1, c.Registry.MaxOpenConns/2), 8), // lists need much memory, and the other connections serve single records
		//mutate:replace TestConfiguredLimitsRefuseRequests c.API.ImageLimits() => config.Default().API.ImageLimits()
		Limits: c.API.ImageLimits(), HashAlgo: c.API.HashingAlgorithm, Log: n.log,
		TrustedProxies: trustedProxies(c), Direct: n.openDirect(), Compression: n.compression.Service,
		Uploads:      n.openUploads(),
		Audit:        n.notifier.onRequest(c.Notifications.Audit, n.health.keystone, n.log),
		OutOfService: n.health.outOfService, StandsAside: n.aside.check,
		LeavesBalancer: n.aside.leavesBalancer, HostReports: &n.hostReports, Catalog: catalogOf(auth),
		History: n.activity.History, NodeID: n.id, Nodes: nodeLister(n.cluster, c, n.id),
		//mutate:replace TestLinksFollowReloadedKeys n.reloader.latest.Load() => n.config
		Links:      func() links.Options { return n.reloader.latest.Load().Links },
		StartTrace: n.tracer.StartRequest(),
		Observer:   apiObserver{metrics: n.metrics, cache: n.cache, events: n.notifier.downloads},
	}, nil
}

// catalogOf looks for the login at each call, because a node in front of a Glance can find its Keystone late.
func catalogOf(auth identity.Authenticator) func() identity.CatalogService {
	return func() (s identity.CatalogService) {
		if k := upstream.KeystoneOf(auth); k != nil {
			s = k.ImageService()
		}
		return s
	}
}

// trustedProxies returns the proxies whose X-Forwarded-For header names the client.
func trustedProxies(c config.Config) []netip.Prefix {
	if c.Auth.Mode == "trusted-headers" {
		return append(slices.Clone(c.Log.TrustedProxies), c.Auth.TrustedHeaders.From...)
	}
	return c.Log.TrustedProxies
}

// newHTTPClient returns a client for the services of OpenStack.
func (n *Node) newHTTPClient(changes ...func(*http.Transport)) (*http.Client, error) {
	client, err := identity.NewHTTPClient(keystoneConfig(n.config.Auth.Keystone, n.log), changes...)
	if err == nil {
		n.onClose(func(context.Context) error { client.CloseIdleConnections(); return nil })
	}
	return client, err
}

func keystoneConfig(k identity.KeystoneConfig, log *slog.Logger) identity.KeystoneConfig {
	k.Log = log
	return k
}

func openAuth(ctx context.Context, c config.Config, log *slog.Logger) (identity.Authenticator, error) {
	switch c.Auth.Mode {
	//mutate:replace TestIdentityHeadersCountOnlyFromConfiguredProxies "keystone" => "other"
	case "keystone":
		k := keystoneConfig(c.Auth.Keystone, log)
		k.OwnTokens = c.Registry.Upstream != "" && k.Password == "" && k.ApplicationCredentialID == ""
		return identity.Keystone(ctx, k)
	case "trusted-headers":
		//mutate:replace TestIdentityHeadersCountOnlyFromConfiguredProxies c.Auth.TrustedHeaders.From => trustedProxies(c)
		return identity.TrustedHeaders(c.Auth.TrustedHeaders.From), nil
	case "local":
		//mutate:replace cmd/tests/systest/node.TestPackagedConfigurationServesOnlyOperators identity.Local() => identity.None()
		return identity.Local(), nil
	}
	return identity.None(), nil
}

// openQuotas returns the quotas of the configuration. A reload updates the credentials of n.reloader.limits.
func openQuotas(n *Node, r registry.Quotas) (*quota.Service, error) {
	//mutate:replace TestConfiguredLimitsRefuseRequests int64(n.config.API.UserStorageQuota) => 0
	c := quota.Config{Registry: r, Storage: int64(n.config.API.UserStorageQuota), OnRefuse: func(limit string) { n.metrics.overQuota.WithLabelValues(limit).Inc() }}
	//mutate:false cmd/tests/systest/openstack.TestKeystoneLimitsApply
	if n.config.API.UseKeystoneLimits {
		limits, err := quota.NewKeystone(n.config.Auth.Keystone)
		if err != nil {
			return nil, err
		}
		n.onClose(func(context.Context) error { limits.Close(); return nil })
		n.reloader.limits, c.Keystone = limits, limits
	}
	return quota.New(c), nil
}

// openImageSchema reads the schemas of image properties. Without a file, Glance's schemas apply.
func openImageSchema(file string) (*imageschema.Properties, error) {
	if file == "" {
		return imageschema.New(imageschema.Default())
	}
	schemas, err := yamlfile.ReadObject(file)
	if err != nil {
		return nil, fmt.Errorf("api.image_schema_file: %w", err)
	}
	p, err := imageschema.New(schemas)
	if err != nil {
		return nil, fmt.Errorf("api.image_schema_file: %s: %w", file, err)
	}
	return p, nil
}

// openCertificates returns the source of the certificates of signed images, or nil if there is none.
func openCertificates(c config.Config, keys *signature.Barbican) (signature.Certificates, error) {
	if dir := c.Signatures.Certificates; dir != "" {
		if info, err := os.Stat(dir); err != nil {
			return nil, fmt.Errorf("signatures.certificates: %w", err)
		} else if !info.IsDir() {
			return nil, fmt.Errorf("signatures.certificates: %s is not a folder", dir)
		}
		return signature.Folder(dir), nil
	}
	if keys == nil {
		return nil, nil
	}
	return keys, nil
}

// openKeyManager opens the key manager of OpenStack. It returns nil if the configuration has none.
func openKeyManager(c config.Config, log *slog.Logger) (*signature.Barbican, error) {
	k := c.Auth.Keystone
	b := &signature.Barbican{Endpoint: c.Signatures.BarbicanEndpoint, Interface: cmp.Or(k.Interface, "public"), Region: k.RegionName, Log: log}
	if c.Auth.Mode == "keystone" {
		b.Catalog.AuthURL = k.AuthURL
	}
	if b.Endpoint == "" && b.Catalog.AuthURL == "" {
		return nil, nil
	}
	client, err := identity.NewHTTPClient(keystoneConfig(k, log))
	if err != nil {
		return nil, err
	}
	b.HTTP, b.Catalog.HTTP = client, client
	return b, nil
}

// newHostGuard knows all names of this node in the configuration.
func newHostGuard(c config.Config) api.HostGuard {
	names := append([]string{c.NodeName()}, c.Listen.AllowedHosts...)
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	if u, err := url.Parse(c.API.PublicEndpoint); err == nil {
		names = append(names, u.Hostname())
	}
	for _, address := range []string{c.Cluster.Advertise.API, c.Listen.API, c.Listen.TLS.Address, c.Listen.Ops} {
		if host, _, err := net.SplitHostPort(address); err == nil {
			names = append(names, host)
		}
	}
	return api.HostGuard{Names: names}
}

// apiHostGuard returns nil if callers need a token. A node in front of another service forwards requests without one too.
func apiHostGuard(c config.Config) *api.HostGuard {
	if c.Auth.Mode == "keystone" && c.Registry.Upstream == "" {
		return nil
	}
	g := newHostGuard(c)
	g.BehindProxy = c.Auth.Mode == "trusted-headers"
	return &g
}
