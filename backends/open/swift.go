package open

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/backends/swift"
)

// Swift contains Glance's options without the prefix swift_store_.
type Swift struct {
	AuthURL     string          `yaml:"auth_url" former:"auth_address" example:"https://keystone:5000/v3"`
	AuthVersion int             `yaml:"auth_version" default:"3"`                    // 1 (tempauth), 2 or 3
	User        string          `yaml:"user" example:"service:glance" reload:"true"` // project:user; for version 1 account:user
	Key         backends.Secret `yaml:"key" reload:"true"`                           // the password
	// or user_domain_name
	UserDomainID    string `yaml:"user_domain_id" example:"default" reload:"true"`
	UserDomainName  string `yaml:"user_domain_name" reload:"true" rare:"true"`        // replaces user_domain_id
	ProjectDomainID string `yaml:"project_domain_id" example:"default" reload:"true"` // or project_domain_name
	// replaces project_domain_id
	ProjectDomainName string          `yaml:"project_domain_name" reload:"true" rare:"true"`
	AppID             string          `yaml:"application_credential_id" reload:"true" rare:"true"`     // instead of user and key
	AppSecret         backends.Secret `yaml:"application_credential_secret" reload:"true" rare:"true"` // see application_credential_id
	// Glance's swift_store_config_file: accounts with a name (reference)
	ConfigFile string `yaml:"config_file" is:"file" rare:"true"`
	Reference  string `yaml:"default_swift_reference" default:"ref1" rare:"true"` // the account in config_file that receives uploads
	// other authentication servers that locations with their own user and key may use
	OtherAuthURLs []string `yaml:"other_auth_urls" rare:"true"`

	Container       string `yaml:"container" default:"glance"`
	Seed            int    `yaml:"multiple_containers_seed" rare:"true"` // number of digits of the image id that are added to the container name
	CreateContainer bool   `yaml:"create_container_on_put"`              // true: uploads create missing containers
	// true: each image has its own container in the account of the user who uploads it. user then needs Swift's
	// reseller_admin_role
	MultiTenant    bool     `yaml:"multi_tenant" rare:"true"`
	AdminTenants   []string `yaml:"admin_tenants" rare:"true"`                  // projects that may write to the containers of multi_tenant
	ConditionalPut bool     `yaml:"conditional_put" default:"true" rare:"true"` // set it to false for Ceph's gateway, which ignores If-None-Match
	// true: new locations contain user and key, for a Glance without config_file on the same database
	LocationCredentials bool `yaml:"location_credentials" rare:"true"`

	Region       string `yaml:"region"`
	Endpoint     string `yaml:"endpoint" rare:"true"`                            // storage URL; "": the URL in Keystone's catalog
	EndpointType string `yaml:"endpoint_type" default:"publicURL" rare:"true"`   // or internalURL, adminURL
	ServiceType  string `yaml:"service_type" default:"object-store" rare:"true"` // another type needs endpoint
	CACert       string `yaml:"cacert" is:"file"`                                // PEM file with trusted CAs; "": those of the system
	AuthInsecure bool   `yaml:"auth_insecure" rare:"true"`                       // true: do not check certificates
	// URL of an HTTP proxy, or environment for http_proxy, https_proxy and no_proxy; "": none
	Proxy httpread.Proxy `yaml:"proxy" rare:"true"`

	// smaller images are stored as one object; they stay in memory until the upload ends
	LargeObjectSize megabytes `yaml:"large_object_size" default:"1MiB" rare:"true"`
	// segment size, rounded to 4 MiB. A number without a unit means MB, as in Glance. Each upload keeps one segment in
	// memory: at most a quarter of cache.memory.size. Glance's default of 200 needs 768MiB
	LargeObjectChunkSize megabytes `yaml:"large_object_chunk_size" default:"64MiB" rare:"true"`
	// seconds before its expiry at which the node replaces a token
	ExpireSoonInterval int64 `yaml:"expire_soon_interval" default:"60" min:"0" max:"86400" rare:"true"`

	RetryGetCount string `yaml:"retry_get_count" rare:"true"` // not supported: use retries
}

// megabytes is a size. A number without a unit means units of 1,024,000 bytes, as in Glance.
type megabytes int64

// UnmarshalText parses sizes such as 64MiB or 200.
func (m *megabytes) UnmarshalText(text []byte) error {
	if n, err := strconv.ParseUint(string(text), 10, 32); err == nil {
		*m = megabytes(n * 1000 * 1024)
		return nil
	}
	return (*Size)(m).UnmarshalText(text)
}

// Form describes valid values.
func (megabytes) Form() string { return "a size such as 64MiB" }

// Resolve refuses unsupported combinations.
func (s *Swift) Resolve(Dirs) error {
	switch {
	case s.RetryGetCount != "":
		return errors.New("retry_get_count is not supported: use the key retries instead")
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
func (s *Swift) Open(_ context.Context, _ string, c CommonConfig) (backends.Store, error) {
	if s.MultiTenant && !c.ReadOnly && (s.AuthVersion != 3 || !s.CreateContainer) {
		return nil, errors.New("multi_tenant: set auth_version: 3, because Keystone's catalog has the accounts of the users, and create_container_on_put: true, because each image has its own container; or set read_only: true")
	}
	accounts, err := s.readAccounts()
	if err != nil {
		return nil, err
	}
	cfg := swift.Config{
		Accounts: accounts, Reference: s.Reference, HideCredentials: s.ConfigFile != "" || !s.LocationCredentials, OtherAuthURLs: s.OtherAuthURLs,
		Container: s.Container, Seed: s.Seed, CreateContainer: s.CreateContainer, AdminTenants: s.AdminTenants,
		Region: s.Region, Endpoint: s.Endpoint, EndpointType: strings.TrimSuffix(s.EndpointType, "URL"), CAFile: s.CACert, Insecure: s.AuthInsecure,
		PartSize: c.roundPartSize(Size(s.LargeObjectChunkSize), 1), Small: int64(s.LargeObjectSize), NoReplace: s.ConditionalPut,
		ExpireSoon: time.Duration(s.ExpireSoonInterval) * time.Second, Timeout: c.Timeout, Retries: c.Retries, Proxy: s.Proxy,
	}
	if s.MultiTenant {
		return swift.OpenTenantStore(cfg)
	}
	return swift.Open(cfg)
}

func (s *Swift) updateCredentials(running backends.Store) error {
	st, ok := backends.As[interface {
		SetAccounts(map[string]swift.Credentials) error
	}](running)
	if !ok {
		return errOtherStore
	}
	accounts, err := s.readAccounts()
	if err != nil {
		return err
	}
	return st.SetAccounts(accounts)
}

// Owns recognizes the objects in the store's containers.
func (s *Swift) Owns() func(backends.Locator) bool {
	accounts, err := s.readAccounts()
	if err != nil {
		return nil // Open returns the same error
	}
	return swift.Config{Accounts: accounts, Container: s.Container, Seed: s.Seed, MultiTenant: s.MultiTenant}.Owns
}

func (s *Swift) readAccounts() (map[string]swift.Credentials, error) {
	if s.ConfigFile != "" {
		all, err := swift.ReadAccounts(s.ConfigFile, s.AuthVersion)
		if err != nil {
			return nil, fmt.Errorf("config_file: %w", err)
		}
		return all, nil
	}
	c := swift.Credentials{
		AuthURL: s.AuthURL, Version: s.AuthVersion, User: s.User, Key: s.Key, AppID: s.AppID, AppSecret: s.AppSecret,
		UserDomainID: s.UserDomainID, UserDomainName: s.UserDomainName, ProjectDomainID: s.ProjectDomainID, ProjectDomainName: s.ProjectDomainName,
	}
	c.SetDefaults()
	return map[string]swift.Credentials{s.Reference: c}, nil
}

// Properties returns the same properties as Glance for a Swift store.
func (s *Swift) Properties() map[string]any {
	return map[string]any{"container": s.Container, "large_object_size": int64(s.LargeObjectSize), "large_object_chunk_size": int64(s.LargeObjectChunkSize)}
}
