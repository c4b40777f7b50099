package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/direct"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

var storeID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// minSendRate catches a rate without its unit, which would stop all downloads.
const minSendRate settings.Size = 64 << 10

// validate returns all errors of the configuration, and adds the warnings about rules.
func (c *Config) validate() error {
	var errs []error
	bad := func(key, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%s: "+format, append([]any{key}, args...)...))
	}
	for _, k := range settings.Keys(c) {
		if err := k.Check(); err != nil {
			bad(k.Path, "%w", err)
		}
	}
	c.validateAddresses(bad)
	c.validateListen(bad)
	errs = append(errs, c.validateStores(bad)...)
	c.validateCluster(bad)
	c.validateUpstream(bad)
	c.validateAPI(bad)
	c.validateDiskCache(bad)
	c.validateWarm(bad)
	c.validateNotifications(bad)
	if r := c.Limits.SendRate; r > 0 && r < minSendRate {
		bad("limits.send_rate", "%d bytes per second are too few: use at least %v, or 0 for no limit", r, minSendRate)
	}
	//mutate:delete cmd/glimpse/node.TestUnsafeAccessPreventsStart
	//mutate:replace cmd/glimpse/node.TestUnsafeAccessPreventsStart c.Registry.Upstream != "" => false
	c.Links.Validate(c.Registry.Upstream != "", bad)
	if err := sqlstore.CheckURL(c.Registry.URL.Reveal()); err != nil {
		bad("registry.url", "%w", err)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func (c *Config) validateListen(bad func(key, format string, args ...any)) {
	c.validateOps(bad)
	//mutate:replace cmd/glimpse/node.TestUnsafeAccessPreventsStart !IsLoopback(c.Listen.TLS.Address) => false
	isOnNetwork := !IsLoopback(c.Listen.API) || c.Listen.TLS.Address != "" && !IsLoopback(c.Listen.TLS.Address)
	if c.Auth.Mode == "local" && isOnNetwork {
		bad("auth.mode", "the mode local serves only accounts of this machine; use the mode keystone or a loopback address")
	}
	//mutate:false TestUnsafeSettingsAreRejected
	if c.Auth.Mode == "none" && !c.Auth.Force && c.Registry.Upstream == "" && isOnNetwork {
		bad("auth.mode", "with the mode none, every client is an administrator; use another mode or a loopback address, or set auth.force: true")
	}
	if c.Auth.Mode == "trusted-headers" && len(c.Auth.TrustedHeaders.From) == 0 {
		bad("auth.trusted_headers.from", "the list is empty, so every request would be rejected")
	}
	if t := c.Listen.TLS; t.Address != "" && (t.Cert == "" || t.Key == "") {
		bad("listen.tls", "address requires cert and key")
	}
	for _, origin := range c.CORS.AllowedOrigin {
		if u, err := url.Parse(origin); origin != "*" && (err != nil || u.Host == "" || origin != u.Scheme+"://"+u.Host) {
			bad("cors.allowed_origin", "%q is not of the form https://horizon.example.org, without a path or a slash at the end", origin)
		}
	}
	if u, err := url.Parse(c.Tracing.Endpoint); err == nil && u.User != nil {
		bad("tracing.endpoint", "use a URL without a user and a password")
	}
}

func (c *Config) validateAPI(bad func(key, format string, args ...any)) {
	for key, formats := range map[string][]string{"api.disk_formats": c.API.DiskFormats, "api.container_formats": c.API.ContainerFormats} {
		if len(formats) == 0 {
			bad(key, "the list is empty, so every upload would fail")
		}
		if sorted := slices.Sorted(slices.Values(formats)); slices.Contains(sorted, "") || len(slices.Compact(sorted)) < len(formats) {
			bad(key, "the list contains an empty or duplicate format")
		}
	}
	for i, n := range c.API.Rules.Networks {
		if !n.Prefix.IsValid() {
			bad("api.direct_downloads", "entry %d has no network; write it like {network: 10.1.0.0/16, zone: rack-1}", i+1)
		}
		if !slices.Contains([]string{"", direct.HTTP, direct.HTTPS}, n.Scheme) {
			bad("api.direct_downloads", "entry %d has the scheme %q; use http or https, or leave it out", i+1, n.Scheme)
		}
	}
	if n := len(c.API.MetadataEncryptionKey); n != 0 && n != 16 && n != 24 && n != 32 {
		bad("api.metadata_encryption_key", "has %d bytes, it must have 16, 24 or 32", n)
	}
	switch {
	case !c.API.UseKeystoneLimits:
	case c.Auth.Mode != "keystone":
		bad("api.use_keystone_limits", "the limits belong to Keystone's projects, so this requires auth.mode: keystone")
	case c.Auth.Keystone.ApplicationCredentialID != "":
		bad("api.use_keystone_limits", "application credentials can't read the limits of other projects; set auth.keystone.username and password")
	}
}

func (c *Config) validateDiskCache(bad func(key, format string, args ...any)) {
	d := c.Cache.Disk
	if d.Size > 0 && int64(d.Size) < chunk.DefaultGeometry.ChunkSize {
		bad("cache.disk.size", "%s is less than one chunk of an image; 0 disables the disk cache", d.Size)
	}
	if d.HighMark == 0 {
		bad("cache.disk.high_mark", "with 0%%, the cache would stay empty; to disable the disk cache, set cache.disk.size: 0")
	} else if d.LowMark == 0 || d.LowMark > d.HighMark {
		bad("cache.disk.low_mark", "%s is not between 0%% and cache.disk.high_mark (%s)", d.LowMark, d.HighMark)
	}
}

// validateOps rejects an operator API that is open to everybody.
func (c *Config) validateOps(bad func(key, format string, args ...any)) {
	t := c.Listen.OpsTLS
	all := t.Cert != "" && t.Key != "" && t.ClientCA != ""
	if some := t.Cert != "" || t.Key != "" || t.ClientCA != ""; some && !all {
		bad("listen.ops_tls", "requires cert, key and client_ca")
	}
	if path, ok := c.OpsSocket(); ok {
		if path == "" || all {
			bad("listen.ops", "use unix:PATH without listen.ops_tls; the mode of the socket controls the access")
		}
		return
	}
	//mutate:false TestUnsafeSettingsAreRejected
	if !IsLoopback(c.Listen.Ops) && !all {
		bad("listen.ops", "an address other than loopback requires client certificates; set cert, key and client_ca in listen.ops_tls")
	}
}

const unixPrefix = "unix:"

// OpsSocket returns the path of the Unix socket for the operator API. ok is false if it has a TCP address.
func (c *Config) OpsSocket() (path string, ok bool) {
	return strings.CutPrefix(c.Listen.Ops, unixPrefix)
}

// validateStores checks the keys of each store in the same way as its driver.
func (c *Config) validateStores(bad func(key, format string, args ...any)) (errs []error) {
	readOnly := map[string]bool{}
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		if !storeID.MatchString(id) || strings.HasPrefix(id, "os_glance_") {
			bad("stores."+id, "invalid store id; use letters, digits, - and _, and do not begin with os_glance_")
			continue
		}
		s, err := c.DecodeStore(id)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		readOnly[id] = s.ReadOnly || s.Traits().ReadOnly
		c.warnOfTemporaryStore(id, s)
		for _, err := range image.CheckRules(s.Keep) {
			bad("stores."+id+".keep", "%w", err)
		}
		c.Warnings = append(c.Warnings, image.DescribeUselessRules("stores."+id+".keep", s.Keep)...)
		if len(s.Keep) > 0 && readOnly[id] {
			bad("stores."+id+".keep", "the store is read-only, so it can get no copies")
		}
		if s.IsNodeLocal() && c.Node.Role == "client" {
			bad("stores."+id, "other nodes can't read a private folder of a client node; set shared: true if all nodes mount this folder")
		}
	}
	_, known := c.Stores[c.DefaultStore]
	switch {
	case c.DefaultStore == "":
		for id, is := range readOnly {
			if !is {
				bad("default_store", "uploads require a default store; for example, stores.%s accepts uploads", id)
				break
			}
		}
	case !known:
		bad("default_store", "there is no store %q", c.DefaultStore)
	case readOnly[c.DefaultStore] && c.Node.Role != "client":
		bad("default_store", "the store %q is read-only, so uploads would fail; use another store, or set default_store to \"\" if this node accepts no uploads", c.DefaultStore)
	}
	if c.API.SingleStore && len(c.Stores) != 1 {
		bad("api.single_store", "requires exactly one store")
	}
	return errs
}

// validateCluster rejects incomplete settings, and unencrypted connections between machines.
func (c *Config) validateCluster(bad func(key, format string, args ...any)) {
	t := c.Cluster.TLS
	if some := t.CA != "" || t.Cert != "" || t.Key != ""; some && (t.CA == "" || t.Cert == "" || t.Key == "") {
		bad("cluster.tls", "requires ca, cert and key; glimpse cluster init and glimpse cluster cert create them")
	}
	if !c.IsClustered() {
		if len(c.Cluster.Join) > 0 || c.Node.Role == "client" {
			bad("cluster.label", "set the name of the cluster; cluster.join and node.role: client require it")
		}
		return
	}
	c.validateNames(bad)
	if c.Cluster.Edge && (c.Node.Zone == "" || len(c.Cluster.Label)+1+len(c.Node.Zone) > 64) {
		bad("node.zone", "an edge zone requires a name; the name and cluster.label have at most 63 bytes together")
	}
	//mutate:false TestUnsafeSettingsAreRejected
	if !IsLoopback(c.Listen.Peer) && t.CA == "" {
		bad("listen.peer", "an address other than loopback requires cluster.tls")
	}
	//mutate:false TestUnsafeSettingsAreRejected
	if !IsLoopback(c.Listen.Gossip) && c.Cluster.KeyringFile == "" {
		bad("listen.gossip", "an address other than loopback requires cluster.keyring_file")
	}
	if _, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok && c.Registry.Upstream == "" {
		bad("registry.url", "a cluster requires MySQL or MariaDB; SQLite works only for a single node")
	}
}

// validateNames rejects a name or zone with control characters or invalid UTF-8. Other nodes would take the description of this
// node for damaged, and ignore the node.
func (c *Config) validateNames(bad func(key, format string, args ...any)) {
	for _, n := range [][2]string{{"node.name", c.Node.Name}, {"node.zone", c.Node.Zone}} {
		if !utf8.ValidString(n[1]) || strings.ContainsFunc(n[1], func(r rune) bool { return r < ' ' || r == 0x7f }) {
			bad(n[0], "%q contains a line feed, another control character or invalid UTF-8; other nodes would ignore this node", n[1])
		}
	}
}

// CheckNames returns the errors in the name and the zone. Only in a cluster do they prevent a start.
func (c *Config) CheckNames() (err error) {
	c.validateNames(func(key, format string, args ...any) { err = errors.Join(err, fmt.Errorf(key+": "+format, args...)) })
	return err
}

// IsClustered reports whether the node belongs to a cluster.
func (c *Config) IsClustered() bool { return c.Cluster.Label != "" }

// IsLoopback reports whether only this machine can reach the address.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// Listener is an address at which the node accepts connections.
type Listener struct{ Key, Address string }

// Listeners returns the listeners that the node opens, except for a Unix socket.
func (c *Config) Listeners() []Listener {
	all := []Listener{{"listen.api", c.Listen.API}}
	if _, unix := c.OpsSocket(); !unix {
		all = append(all, Listener{"listen.ops", c.Listen.Ops})
	}
	if c.Listen.TLS.Address != "" {
		all = append(all, Listener{"listen.tls.address", c.Listen.TLS.Address})
	}
	if c.Listen.Monitoring != "" {
		all = append(all, Listener{"listen.monitoring", c.Listen.Monitoring})
	}
	if c.IsClustered() {
		all = append(all, Listener{"listen.peer", c.Listen.Peer}, Listener{"listen.gossip", c.Listen.Gossip})
	}
	return all
}

// validateAddresses rejects listeners without a usable port, or with the same address.
func (c *Config) validateAddresses(bad func(key, format string, args ...any)) {
	all := c.Listeners()
	for i, l := range all {
		if !settings.IsAddress(l.Address) {
			bad(l.Key, "%q is not an address of the form host:port", l.Address)
			continue
		}
		if j := slices.IndexFunc(all[:i], func(o Listener) bool { return conflict(o.Address, l.Address) }); j >= 0 {
			bad(l.Key, "%s is already the address of %s", l.Address, all[j].Key)
		}
	}
	for _, join := range c.Cluster.Join {
		if !settings.IsAddress(strings.TrimPrefix(join, "dns:")) {
			bad("cluster.join", "%q is not an address of the form host:port or dns:name:port", join)
		}
	}
}

// conflict reports whether two listeners can't use these addresses at the same time.
func conflict(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB || portA == "0" { // the kernel chooses a free port for 0
		return false
	}
	return hostA == hostB || includesHost(hostA, hostB) || includesHost(hostB, hostA)
}

// includesHost reports whether a listener on one host also accepts connections to the other.
func includesHost(all, host string) bool {
	if all == "localhost" {
		all = "127.0.0.1"
	}
	if host == "localhost" {
		host = "127.0.0.1"
	}
	ip, err := netip.ParseAddr(host)
	switch all {
	case "", "::":
		return true
	case "0.0.0.0":
		return err != nil || ip.Is4()
	}
	return all == host
}

// validateNotifications returns errors without the addresses, which hold passwords.
func (c *Config) validateNotifications(bad func(key, format string, args ...any)) {
	n := c.Notifications
	if n.TransportURL != "" {
		if err := notifications.CheckTransportURL(n.TransportURL); err != nil {
			bad("notifications.transport_url", "%w", err)
		}
		if len(n.Topics) == 0 || n.ControlExchange == "" {
			bad("notifications.topics", "transport_url requires topics and control_exchange")
		}
	}
	if n.Audit.Driver == "messagingv2" && n.TransportURL == "" && n.WebhookURL == "" {
		bad("notifications.audit.driver", "messagingv2 requires transport_url or webhook_url; use log to write the events to the log of the node")
	}
	if (n.SSLCertFile == "") != (n.SSLKeyFile == "") {
		bad("notifications.ssl_cert_file", "requires ssl_key_file, and the other way round")
	}
	if !n.SSL && (n.SSLCAFile != "" || n.SSLCertFile != "") {
		bad("notifications.ssl", "the certificates have no effect without ssl: true")
	}
}

// WarmRule selects images that a node reads into the cache before a client needs them. All conditions must match.
type WarmRule struct {
	image.Rule `yaml:",inline"`
	Zones      []string `yaml:"zones"` // the zones whose caches get the image; []: one node of any zone reads it
}

func (c *Config) validateWarm(bad func(key, format string, args ...any)) {
	var rules []image.Rule
	for i, r := range c.Cache.Warm {
		rules = append(rules, r.Rule)
		if slices.Contains(r.Zones, "") {
			bad("cache.warm", "rule %d has a zone without a name; without zones, the rule applies to the zone of any node", i+1)
		}
	}
	for _, err := range image.CheckRules(rules) {
		bad("cache.warm", "%w", err)
	}
	c.Warnings = append(c.Warnings, image.DescribeUselessRules("cache.warm", rules)...)
}

// apiVersion matches the part of an address that a node adds itself.
var apiVersion = regexp.MustCompile(`/v2(?:\.\d+)?(?:/.*)?$`)

// useUpstream separates the address of an Image service from that of a database. Such a node needs no stores.
func (c *Config) useUpstream() {
	address := c.Registry.URL.Reveal()
	if !strings.HasPrefix(address, "http://") && !strings.HasPrefix(address, "https://") {
		return
	}
	c.Registry.Upstream, c.Registry.URL = strings.TrimRight(address, "/"), "sqlite:upstream.db"
	c.DefaultStore, c.Stores = "", nil
	if c.Auth.Mode == "local" { // the packages set it, but here the Image service decides about callers
		c.Auth.Mode = "none"
	}
}

func (c *Config) validateUpstream(bad func(key, format string, args ...any)) {
	if c.Registry.Upstream == "" {
		if c.Registry.CAFile != "" {
			bad("registry.ca_file", "it is used only if registry.url is the address of an Image service; the URL of a database has its own options for TLS")
		}
		return
	}
	if c.Trial {
		bad("trial", "it needs a database: with an Image service as registry.url, the node forwards deletions, and that service deletes the data")
	}
	u, err := url.Parse(c.Registry.Upstream)
	switch {
	case err != nil || u.Host == "" || u.RawQuery != "" || u.Fragment != "":
		bad("registry.url", "not an address such as https://images.example.org:9292")
	case u.User != nil:
		bad("registry.url", "the address of an Image service must hold no user and password; the node uses the tokens of its clients")
	case apiVersion.MatchString(u.Path):
		bad("registry.url", "remove %s from the address", apiVersion.FindString(u.Path))
	}
	if c.Auth.Mode == "trusted-headers" {
		bad("auth.mode", "with an Image service as registry.url, use none (the service authenticates all requests) or keystone")
	}
	if len(c.Cache.Warm) > 0 {
		bad("cache.warm", "with an Image service as registry.url, a node reads an image only for a user; remove this key")
	}
	if c.Cluster.Edge {
		bad("cluster.edge", "with an Image service as registry.url, each site is a cluster of its own; remove this key")
	}
}
