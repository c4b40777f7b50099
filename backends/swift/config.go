package swift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/registry/base/configparser"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/secret"
)

// Credentials are the login of one user.
type Credentials struct {
	AuthURL           string // http:// or https://; see loginURL
	Version           int    // 1 (for example tempauth), 2 or 3 (Keystone)
	User              string // project:user for the versions 2 and 3
	Key               secret.Text
	UserDomainID      string
	UserDomainName    string
	ProjectDomainID   string
	ProjectDomainName string
	AppID             string // application credential, instead of User and Key
	AppSecret         secret.Text
}

// Config configures the store.
type Config struct {
	Accounts        map[string]Credentials // by reference
	Reference       string                 // key in Accounts of the account for uploads
	HideCredentials bool                   // locations contain the reference instead of the user and key
	OtherAuthURLs   []string               // further servers for the logins with credentials from locations
	Container       string                 // name of the container; with a Seed, only the beginning of the names
	Former          []string               // containers with older images, or the beginnings of their names
	Seed            int                    // number of hexadecimal digits of the key in the name of the container, 0 to 32
	CreateContainer bool                   // the first upload creates a missing container
	MultiTenant     bool                   // each image has its own container, in the account of its uploader; see TenantStore
	AdminTenants    []string               // projects with write access to the containers of tenants
	Region          string                 // "": the first one
	EndpointType    string                 // public, internal or admin
	Endpoint        string                 // storage URL; "": from the service catalog
	CAFile          string                 // PEM file; "": the certificates of the system
	Insecure        bool                   // do not check certificates
	Proxy           httpread.Proxy         // for Keystone and for Swift
	PartSize        int64                  // size of a segment; see segmentSize and backends.PlanParts
	Small           int64                  // smaller objects have no segments, and are in memory until Commit
	NoReplace       bool                   // the server supports If-None-Match, which the first upload checks. Ceph's gateway does not; its connections serve one read each
	ExpireSoon      time.Duration          // remaining time at which a token is renewed
	Timeout         time.Duration          // limit for the beginning of a response, and for a pause in a transfer; 0: 30 s
	Retries         int                    // number of retries for each request of an upload
	Limited         bool                   // an upload sends one segment at a time
}

const maxPart = 4 << 30 // servers accept 5 GiB

// Store uses one container, or several containers with the same beginning of their names.
type Store struct {
	config    Config
	client    *http.Client
	transport *dial.Transport
	guard     *httpread.Guard // also used by transport
	window    *backends.PartWindow
	fallback  *backends.Fallback

	countNodes atomic.Pointer[func() int] // see ShareAccountWith

	mu struct {
		sync.Mutex
		own      map[string]*account      // configured accounts, by reference
		accounts map[Credentials]*account // accounts with credentials from locations
		checked  bool                     // the server supports If-None-Match
		layouts  map[version]*layout
	}
}

var (
	_ backends.Store         = (*Store)(nil)
	_ backends.Lister        = (*Store)(nil)
	_ backends.Identifier    = (*Store)(nil)
	_ backends.PlaceNamer    = (*Store)(nil)
	_ backends.FallbackOwner = (*Store)(nil)
	_ backends.AccountSharer = (*Store)(nil)
	_ accountUser            = (*Store)(nil)
)

// Open checks the configuration. It contacts no server.
func Open(c Config) (*Store, error) {
	switch {
	case !isValidName(c.Container):
		return nil, errors.New("swift: container: it must be a valid container name")
	case c.Seed < 0 || c.Seed > 32:
		return nil, errors.New("swift: multiple_containers_seed must be from 0 to 32")
	case c.PartSize < 1 || c.PartSize > maxPart:
		return nil, errors.New("swift: large_object_chunk_size must be from 1 byte to 4 GiB")
	case c.EndpointType != "public" && c.EndpointType != "internal" && c.EndpointType != "admin":
		return nil, errors.New("swift: endpoint_type must be publicURL, internalURL or adminURL")
	}
	c.Timeout = cmp.Or(c.Timeout, httpread.DefaultTimeout)
	guard := httpread.NewGuard()
	for _, u := range append([]string{c.Endpoint}, c.OtherAuthURLs...) {
		allowHost(guard, u)
	}
	t, err := httpread.NewTransport(httpread.TransportConfig{CAFile: c.CAFile, Insecure: c.Insecure, Proxy: c.Proxy, Timeout: c.Timeout}, guard)
	if err != nil {
		return nil, fmt.Errorf("swift: cacert: %w", err)
	}
	httpread.TuneForObjectStore(t)
	s := &Store{config: c, transport: dial.NewTransport(t), guard: guard}
	s.fallback = backends.NewFallback(c.Timeout, s.transport.CloseIdleConnections)
	s.window = backends.NewPartWindow(c.PartSize, 1, s.fallback)
	if c.Limited {
		s.window.KeepNarrow()
	}
	s.client = &http.Client{
		Transport:     backends.MeasureParts(httpread.LearnContinue(s.transport)),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	s.mu.accounts, s.mu.layouts = map[Credentials]*account{}, map[version]*layout{}
	s.config.Accounts = nil // SetAccounts stores the current accounts
	if err := s.SetAccounts(c.Accounts); err != nil {
		return nil, err
	}
	return s, nil
}

// allowHost allows connections to the host of a URL from the configuration.
func allowHost(g *httpread.Guard, text string) {
	if u, err := url.Parse(text); err == nil && u.Host != "" {
		g.AllowHost(u.Hostname())
	}
}

// validate returns an error if a login is impossible.
func (c Credentials) validate() error {
	u, err := url.Parse(c.AuthURL)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil:
		return errors.New("auth_url must be an http or https URL")
	case c.AppID != "" && (c.Version != 3 || c.AppSecret == ""):
		return errors.New("an application credential needs its secret, and auth_version 3")
	case c.AppID == "" && (c.User == "" || c.Key == ""):
		return errors.New("user or key is missing")
	case c.Version < 1 || c.Version > 3:
		return errors.New("auth_version must be 1, 2 or 3")
	case c.AppID == "" && c.Version > 1 && strings.Count(c.User, ":") != 1:
		return errors.New("user must have the form project:user")
	}
	return nil
}

var keystoneVersion = regexp.MustCompile(`/v[23](\.0)?/*$`)

// loginURL adds the API version to an address of Keystone that has none, as the clients of OpenStack do.
func loginURL(address string, version int) string {
	if version == 1 || keystoneVersion.MatchString(address) {
		return address
	}
	return trimSlash(address) + map[int]string{2: "/v2.0", 3: "/v3"}[version]
}

// isValidName reports whether a text can be the name of a container or a key in a location.
func isValidName(s string) bool {
	return s != "" && len(s) <= 200 && s != "." && s != ".." && !strings.ContainsAny(s, "/?#") && strings.IndexFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f || r == 0xfffd }) < 0
}

// Caps returns the abilities of the store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: s.config.NoReplace, Pending: true, PartSize: s.config.PartSize}
}

// Close closes idle connections.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// withTimeout adds the timeout for a small request.
func (s *Store) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, 2*s.config.Timeout, errNoAnswer)
}

// ReadAccounts reads Glance's swift_store_config_file: a section for each reference, with auth_address, user and key.
func ReadAccounts(path string, version int) (map[string]Credentials, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("swift: %w", err)
	}
	f, err := configparser.Parse(string(text), nil)
	if err != nil {
		return nil, fmt.Errorf("swift: %s: %w", path, err)
	}
	all := map[string]Credentials{}
	for _, sec := range f.Sections {
		c, err := parseAccount(sec, version)
		if err != nil {
			return nil, fmt.Errorf("swift: %s: [%s]: %w", path, sec.Name, err)
		}
		all[sec.Name] = c
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("swift: %s contains no account", path)
	}
	return all, nil
}

func parseAccount(sec *configparser.Section, version int) (Credentials, error) {
	var errs []error
	get := func(name string) string {
		v, _, err := sec.Get(name)
		if v != "" && (v[0] == '"' || v[0] == '\'') {
			if len(v) == 1 || v[0] != v[len(v)-1] {
				err = fmt.Errorf("%s: the quote at the beginning is not closed", name)
			}
			v = v[1:max(len(v)-1, 1)]
		}
		errs = append(errs, err)
		return v
	}
	c := Credentials{
		AuthURL: get("auth_address"), Version: version, User: get("user"), Key: secret.Text(get("key")),
		UserDomainID: get("user_domain_id"), UserDomainName: get("user_domain_name"),
		ProjectDomainID: get("project_domain_id"), ProjectDomainName: get("project_domain_name"),
		AppID: get("application_credential_id"), AppSecret: secret.Text(get("application_credential_secret")),
	}
	if v := get("auth_version"); v != "" {
		var err error
		if c.Version, err = strconv.Atoi(v); err != nil {
			return c, errors.New("auth_version is not a number")
		}
	}
	if err := errors.Join(errs...); err != nil {
		return c, err
	}
	c.SetDefaults()
	return c, nil
}

// SetDefaults adds https:// to an address without a scheme, as Glance does, and missing domains.
func (c *Credentials) SetDefaults() {
	if c.AuthURL != "" && !strings.Contains(c.AuthURL, "://") {
		c.AuthURL = "https://" + c.AuthURL
	}
	if c.UserDomainID == "" && c.UserDomainName == "" {
		c.UserDomainID = "default"
	}
	if c.ProjectDomainID == "" && c.ProjectDomainName == "" {
		c.ProjectDomainID = "default"
	}
}

// Fallback is for backends.FallbackOf.
func (s *Store) Fallback() *backends.Fallback { return s.fallback }
