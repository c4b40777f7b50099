package swift

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/httpread"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
)

// Driver contains Glance's options without the prefix swift_store_.
type Driver struct {
	// address of Keystone, or of Swift's own authentication
	AuthURL     string      `yaml:"auth_url" example:"https://keystone:5000/v3"`
	AuthVersion int         `yaml:"auth_version" default:"3"`                    // 1 (tempauth), 2 or 3 (Keystone)
	User        string      `yaml:"user" example:"service:glance" reload:"true"` // project:user; with auth_version 1, account:user
	Key         secret.Text `yaml:"key" reload:"true"`                           // the password
	// domain of the user; without this key and user_domain_name, it is default
	UserDomainID   string `yaml:"user_domain_id" example:"default" reload:"true"`
	UserDomainName string `yaml:"user_domain_name" reload:"true" rare:"true"` // instead of user_domain_id
	// domain of the project; without this key and project_domain_name, it is default
	ProjectDomainID   string `yaml:"project_domain_id" example:"default" reload:"true"`
	ProjectDomainName string `yaml:"project_domain_name" reload:"true" rare:"true"` // instead of project_domain_id
	// an application credential, instead of user and key
	AppID     string      `yaml:"application_credential_id" reload:"true" rare:"true"`
	AppSecret secret.Text `yaml:"application_credential_secret" reload:"true" rare:"true"` // its secret
	// Glance's swift_store_config_file, which has named accounts. It replaces the keys above, and a reload reads it again
	ConfigFile string `yaml:"config_file" is:"file" rare:"true"`
	Reference  string `yaml:"default_swift_reference" default:"ref1" rare:"true"` // the account in config_file that receives uploads
	// further authentication servers that a location with its own user and key may name
	OtherAuthURLs []string `yaml:"other_auth_urls" rare:"true"`

	Container string `yaml:"container" default:"glance"` // the container for the images
	// earlier values of container, with older images. See docs/stores.md#stores-that-move
	FormerContainers []string `yaml:"former_containers" rare:"true"`
	// 1 to 32: spread the images over several containers. A container's name then ends with this number of characters
	// from the image id; 0: one container
	Seed            int  `yaml:"multiple_containers_seed" rare:"true"`
	CreateContainer bool `yaml:"create_container_on_put"` // true: uploads create missing containers
	// true: each image has its own container in the account of the user who uploads it. The store's user then needs Swift's
	// reseller_admin_role
	MultiTenant  bool     `yaml:"multi_tenant" rare:"true"`
	AdminTenants []string `yaml:"admin_tenants" rare:"true"` // projects that may write to the containers of multi_tenant
	// true: the server must support If-None-Match, so that no upload replaces an object. Set false for Ceph's gateway, which
	// ignores this header
	ConditionalPut bool `yaml:"conditional_put" default:"true" rare:"true"`
	// true: new locations contain user and key, for a Glance on the same database that has no swift_store_config_file. See
	// docs/stores.md#credentials
	LocationCredentials bool `yaml:"location_credentials" rare:"true"`

	Region   string `yaml:"region"`               // region of Swift in Keystone's catalog; "": any
	Endpoint string `yaml:"endpoint" rare:"true"` // URL of the account in Swift; "": the URL in Keystone's catalog
	// which URL in the catalog: publicURL, internalURL or adminURL
	EndpointType string `yaml:"endpoint_type" default:"publicURL" rare:"true"`
	// type of the service in the catalog. With another type, you must set endpoint
	ServiceType  string `yaml:"service_type" default:"object-store" rare:"true"`
	CACert       string `yaml:"cacert" is:"file"`          // PEM file with trusted CAs; "": those of the system
	AuthInsecure bool   `yaml:"auth_insecure" rare:"true"` // true: do not check certificates
	// HTTP proxy: a URL, or the word environment to use http_proxy, https_proxy and no_proxy; "": none
	Proxy httpread.Proxy `yaml:"proxy" rare:"true"`

	// smaller images become one object without segments, and stay in memory until their upload ends
	LargeObjectSize megabytes `yaml:"large_object_size" default:"1MiB" rare:"true"`
	// size of a segment, rounded down to a multiple of 4MiB. A number without a unit means MB, as in Glance.
	// cache.memory.size must be at least four times this size, so 768MiB for Glance's default of 200. An image of a
	// known size gets smaller segments, down to 16MiB, if 11 of them hold it. Very large images get larger segments
	LargeObjectChunkSize megabytes `yaml:"large_object_chunk_size" default:"64MiB" rare:"true"`
	// the node replaces a token so many seconds before it expires
	ExpireSoonInterval int64 `yaml:"expire_soon_interval" default:"60" min:"0" max:"86400" rare:"true"`

	RetryGetCount string `yaml:"retry_get_count" rare:"true"` // the node refuses this option of Glance: use retries
}

// megabytes is a size. A number without a unit means units of 1,024,000 bytes, as in Glance.
type megabytes int64

// UnmarshalText parses sizes such as 64MiB or 200.
func (m *megabytes) UnmarshalText(text []byte) error {
	if n, err := strconv.ParseUint(string(text), 10, 32); err == nil {
		*m = megabytes(n * 1000 * 1024)
		return nil
	}
	return (*settings.Size)(m).UnmarshalText(text)
}

// Form describes valid values.
func (megabytes) Form() string { return "a size such as 64MiB" }

var (
	_ driver.Owner            = (*Driver)(nil)
	_ driver.CredentialTester = (*Driver)(nil)
)

// Resolve refuses unsupported combinations.
func (s *Driver) Resolve(driver.Dirs) error {
	switch {
	case s.RetryGetCount != "":
		return errors.New("retry_get_count is not supported: use the key retries instead")
	case slices.ContainsFunc(s.FormerContainers, func(name string) bool { return !isValidName(name) }):
		return errors.New("former_containers: each entry must be a valid name of a container")
	case len(s.AdminTenants) > 0 && !s.MultiTenant:
		return errors.New("admin_tenants needs multi_tenant: true")
	case s.MultiTenant && s.Seed != 0:
		return errors.New("multi_tenant and multiple_containers_seed can't be combined")
	case s.ServiceType != "object-store" && s.Endpoint == "":
		return errors.New("service_type: a value other than object-store needs the key endpoint")
	case s.ConfigFile != "" && s.MultiTenant:
		return errors.New("multi_tenant and config_file can't be combined")
	}
	return nil
}

// Open opens the store.
func (s *Driver) Open(_ context.Context, _ string, c driver.CommonConfig) (backends.Store, error) {
	if s.MultiTenant && !c.ReadOnly && (s.AuthVersion != 3 || !s.CreateContainer) {
		return nil, errors.New("multi_tenant: set auth_version: 3, because Keystone's catalog has the accounts of the users, and create_container_on_put: true, because each image has its own container; or set read_only: true")
	}
	accounts, err := s.readAccounts()
	if err != nil {
		return nil, err
	}
	cfg := Config{
		Accounts: accounts, Reference: s.Reference, HideCredentials: s.ConfigFile != "" || !s.LocationCredentials, OtherAuthURLs: s.OtherAuthURLs,
		Container: s.Container, Seed: s.Seed, CreateContainer: s.CreateContainer, AdminTenants: s.AdminTenants,
		Region: s.Region, Endpoint: s.Endpoint, EndpointType: strings.TrimSuffix(s.EndpointType, "URL"), CAFile: s.CACert, Insecure: s.AuthInsecure,
		PartSize: c.RoundPartSize(settings.Size(s.LargeObjectChunkSize), 1), Small: int64(s.LargeObjectSize), NoReplace: s.ConditionalPut,
		ExpireSoon: time.Duration(s.ExpireSoonInterval) * time.Second, Timeout: c.Timeout, Retries: c.Retries, Proxy: s.Proxy,
		Limited: c.IsLimited(), Former: s.FormerContainers,
	}
	if s.MultiTenant {
		return OpenTenantStore(cfg)
	}
	return Open(cfg)
}

// accountUser is the part of a Store that a reload needs. In a trial, backends.As finds no *Store.
type accountUser interface {
	SetAccounts(map[string]Credentials) error
	prepareAccounts(map[string]Credentials) (tryNew, tryOld func(context.Context) error)
}

// UpdateCredentials implements driver.CredentialUpdater.
func (s *Driver) UpdateCredentials(running backends.Store) error {
	st, ok := backends.As[accountUser](running)
	if !ok {
		return driver.ErrOtherStore
	}
	accounts, err := s.readAccounts()
	if err != nil {
		return err
	}
	return st.SetAccounts(accounts)
}

// PrepareCredentials implements driver.CredentialTester.
func (s *Driver) PrepareCredentials(running backends.Store) (tryNew, tryOld func(context.Context) error) {
	st, ok := backends.As[accountUser](running)
	accounts, err := s.readAccounts()
	if !ok || err != nil { // UpdateCredentials returns the error
		return nil, nil
	}
	return st.prepareAccounts(accounts)
}

// prepareAccounts tests only the accounts that change.
func (s *Store) prepareAccounts(all map[string]Credentials) (tryNew, tryOld func(context.Context) error) {
	changed := map[*account]Credentials{}
	for ref, c := range all {
		if _, ok := all[s.config.Reference]; !ok || c.validate() != nil { // SetAccounts returns the error
			return nil, nil
		}
		if a := s.accountByReference(ref); a != nil && a.credentials() != c {
			allowHost(s.guard, c.AuthURL)
			changed[a] = c
		}
	}
	if len(changed) == 0 {
		return nil, nil
	}
	tryNew = func(ctx context.Context) (all error) {
		for _, c := range changed {
			_, err := s.login(ctx, c)
			all = errors.Join(all, err)
		}
		return all
	}
	return tryNew, func(ctx context.Context) (all error) {
		for a := range changed {
			// A request with the token needs no login until Swift refuses the token.
			head := request{method: http.MethodHead, container: s.config.Container}
			resp, err := s.sendRequest(ctx, objectRef{account: a}, head)
			if err == nil {
				discardBody(resp)
			}
			all = errors.Join(all, err)
		}
		return all
	}
}

// Owns recognizes the objects in the store's containers.
func (s *Driver) Owns() func(backends.Locator) bool {
	accounts, err := s.readAccounts()
	if err != nil {
		return nil // Open returns the same error
	}
	return Config{
		Accounts: accounts, Container: s.Container, Former: s.FormerContainers, Seed: s.Seed, MultiTenant: s.MultiTenant,
	}.Owns
}

func (s *Driver) readAccounts() (map[string]Credentials, error) {
	if s.ConfigFile != "" {
		all, err := ReadAccounts(s.ConfigFile, s.AuthVersion)
		if err != nil {
			return nil, fmt.Errorf("config_file: %w", err)
		}
		return all, nil
	}
	c := Credentials{
		AuthURL: s.AuthURL, Version: s.AuthVersion, User: s.User, Key: s.Key, AppID: s.AppID, AppSecret: s.AppSecret,
		UserDomainID: s.UserDomainID, UserDomainName: s.UserDomainName, ProjectDomainID: s.ProjectDomainID, ProjectDomainName: s.ProjectDomainName,
	}
	c.SetDefaults()
	return map[string]Credentials{s.Reference: c}, nil
}

// Properties returns the same properties as Glance for a Swift store.
func (s *Driver) Properties() map[string]any {
	return map[string]any{"container": s.Container, "large_object_size": int64(s.LargeObjectSize), "large_object_chunk_size": int64(s.LargeObjectChunkSize)}
}

// Place returns the containers and the servers of the logins.
func (s *Driver) Place() driver.Place {
	p := driver.Place{Container: s.Container, Seed: s.Seed, PerTenant: s.MultiTenant, Accounts: map[string]string{}}
	p.Former = s.FormerContainers
	accounts, _ := s.readAccounts() // Open returns the same error
	for reference, a := range accounts {
		p.Accounts[reference] = driver.PublicPart(a.AuthURL)
	}
	return p
}

// OwnsAt recognizes the objects in the containers of a place.
func (*Driver) OwnsAt(p driver.Place) func(backends.Locator) bool {
	c := Config{Container: p.Container, Seed: p.Seed, MultiTenant: p.PerTenant, Accounts: map[string]Credentials{}}
	c.Former = p.Former
	for reference, server := range p.Accounts {
		c.Accounts[reference] = Credentials{AuthURL: server}
	}
	return c.Owns
}
