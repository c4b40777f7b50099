package imageapi

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/yamlfile"

	"github.com/gophercloud/gophercloud/v2"
	"go.yaml.in/yaml/v3"
)

// settings contains the keys of one cloud. Their names and their meaning are those of openstacksdk.
type settings map[string]any

// authKeys contains the keys of the section auth, and authAliases their former names.
var (
	authKeys = strings.Fields(`auth_url token username user_id password application_credential_id application_credential_name
		application_credential_secret system_scope project_name project_id user_domain_name user_domain_id project_domain_name
		project_domain_id domain_name domain_id default_domain trust_id endpoint`)
	authAliases = map[string]string{
		"tenant_id": "project_id", "tenant_name": "project_name", "project": "project_name", "userid": "user_id", "user": "username", "user_name": "username", "auth_token": "token",
	}
)

func (s settings) text(keys ...string) string {
	for _, k := range keys {
		if v, _ := s[k].(string); v != "" {
			return v
		}
	}
	return ""
}

// asWritten returns the content of a file with the text of all values: YAML would read the password 0123 as a number.
func asWritten(n *yaml.Node, depth int) any {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case depth > 10 || n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return ""
	case n.Kind == yaml.SequenceNode:
		var list []any
		for _, v := range n.Content {
			list = append(list, asWritten(v, depth+1))
		}
		return list
	case n.Kind == yaml.MappingNode:
		var keys map[string]yaml.Node
		_ = n.Decode(&keys) // a key that is no text has no meaning here
		all := map[string]any{}
		for k, v := range keys {
			all[k] = asWritten(&v, depth+1)
		}
		return all
	}
	return n.Value
}

func (s settings) section(key string) settings {
	m, _ := s[key].(map[string]any)
	return m
}

// merge adds the keys of another cloud that s lacks.
func (s settings) merge(other settings) {
	for k, v := range other {
		if inner, ok := s[k].(map[string]any); ok && other.section(k) != nil {
			settings(inner).merge(other.section(k))
		} else if s[k] == nil || s[k] == "" {
			s[k] = v
		}
	}
}

// normalize returns the cloud with one name for each key, and with all credentials in the section auth.
func (s settings) normalize() settings {
	c, auth := settings{}, settings{}
	for _, k := range slices.Sorted(maps.Keys(s)) {
		c[strings.ReplaceAll(k, "-", "_")] = s[k]
	}
	for _, from := range []settings{c, c.section("auth")} {
		for _, k := range slices.Sorted(maps.Keys(from)) {
			name := strings.ReplaceAll(k, "-", "_")
			name = cmp.Or(authAliases[name], name)
			if slices.Contains(authKeys, name) && auth.text(name) == "" {
				auth[name] = from.text(k)
			}
		}
	}
	c["auth"] = map[string]any(auth)
	return c
}

func (s settings) useRegion() {
	list, _ := s["regions"].([]any)
	for _, v := range list {
		region, ok := v.(map[string]any)
		if !ok {
			region = map[string]any{"name": v}
		}
		if name := settings(region).text("name"); cmp.Or(s.text("region_name"), name) == name {
			own := maps.Clone(settings(region).section("values"))
			if own == nil {
				own = settings{}
			}
			own.merge(s)
			own["region_name"] = name
			maps.Copy(s, own)
			return
		}
	}
}

// setDomains adds Keystone's default domain to names without a domain, as the command openstack does.
func (s settings) setDomains() {
	auth := s.section("auth")
	if auth.text("domain_id", "domain_name", "application_credential_id") != "" {
		return
	}
	domain := cmp.Or(auth.text("default_domain"), "default")
	if auth.text("username") != "" && auth.text("user_id", "user_domain_id", "user_domain_name") == "" {
		auth["user_domain_id"] = domain
	}
	if auth.text("project_name") != "" && auth.text("project_id", "project_domain_id", "project_domain_name") == "" {
		auth["project_domain_id"] = domain
	}
}

func expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	return path
}

// environment returns the cloud in the OS_* variables, without a token.
func environment() settings {
	s := settings{}
	for _, kv := range os.Environ() {
		if name, value, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "OS_") {
			s[strings.ToLower(name[3:])] = value
		}
	}
	delete(s, "token")
	delete(s, "auth_token")
	return s
}

// cloudFiles returns the paths where openstacksdk looks for a file such as clouds.yaml.
func cloudFiles(name string) (paths []string) {
	variable := map[string]string{"clouds": "OS_CLIENT_CONFIG_FILE", "secure": "OS_CLIENT_SECURE_FILE", "clouds-public": "OS_CLIENT_VENDOR_FILE"}[name]
	if file := os.Getenv(variable); file != "" {
		return []string{file}
	}
	folder, _ := os.UserConfigDir() // "" selects a file that does not exist
	for _, dir := range []string{"", filepath.Join(folder, "openstack"), "/etc/openstack"} {
		for _, extension := range []string{".yaml", ".yml", ".json"} {
			paths = append(paths, filepath.Join(dir, name+extension))
		}
	}
	return paths
}

func readClouds(name, section string) (settings, error) {
	for _, file := range cloudFiles(name) {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			continue
		}
		if err != nil {
			return nil, err
		}
		content, err := yamlfile.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if content == nil {
			return nil, nil
		}
		all, _ := asWritten(content, 0).(map[string]any)
		return settings(all).section(section), nil
	}
	return nil, nil
}

// readCloud returns a cloud of clouds.yaml, with its secrets in secure.yaml and the values of its provider.
func readCloud(name string) (settings, error) {
	all, err1 := readClouds("clouds", "clouds")
	secure, err2 := readClouds("secure", "clouds")
	public, err3 := readClouds("clouds-public", "public-clouds")
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	own := all.section(name)
	if own == nil {
		return nil, fmt.Errorf("clouds.yaml has no cloud %q", name)
	}
	c := settings{}
	c.merge(secure.section(name))
	c.merge(own)
	c.merge(public.section(c.text("profile", "cloud")))
	return c, nil
}

// CloudNames returns the names in clouds.yaml. It returns none if there is no valid file.
func CloudNames() []string {
	all, _ := readClouds("clouds", "clouds")
	return slices.Sorted(maps.Keys(all))
}

// access contains what a client needs to find and to use the Image API of a cloud.
type access struct {
	kind     string // auth_type
	auth     gophercloud.AuthOptions
	where    gophercloud.EndpointOpts
	tls      *tls.Config
	endpoint string // "": the one in Keystone's catalog
}

func (s settings) access() (a access, err error) {
	s = s.normalize()
	s.useRegion()
	s.setDomains()
	auth := s.section("auth")
	a.kind = strings.ToLower(s.text("auth_type", "auth_plugin"))
	a.endpoint = s.text("image_endpoint_override", "image_endpoint")
	if a.endpoint == "" && a.kind == "none" {
		a.endpoint = auth.text("endpoint")
	}
	a.auth = gophercloud.AuthOptions{
		IdentityEndpoint: strings.ReplaceAll(auth.text("auth_url"), "{region_name}", s.text("region_name")),
		Username:         auth.text("username"), UserID: auth.text("user_id"), Password: auth.text("password"), TokenID: auth.text("token"),
		DomainID: auth.text("user_domain_id", "domain_id"), DomainName: auth.text("user_domain_name", "domain_name"),
		TenantID: auth.text("project_id"), TenantName: auth.text("project_name"), Scope: auth.scope(),
		ApplicationCredentialID: auth.text("application_credential_id"), ApplicationCredentialName: auth.text("application_credential_name"),
		ApplicationCredentialSecret: auth.text("application_credential_secret"),
	}
	a.where = gophercloud.EndpointOpts{Region: s.text("image_region_name", "region_name"), Availability: gophercloud.AvailabilityPublic}
	switch strings.TrimSuffix(s.text("image_interface", "image_endpoint_type", "interface", "endpoint_type"), "URL") {
	case "internal":
		a.where.Availability = gophercloud.AvailabilityInternal
	case "admin":
		a.where.Availability = gophercloud.AvailabilityAdmin
	}
	a.tls, err = s.tlsConfig()
	return a, err
}

// scope returns the part of the cloud for which Keystone issues the token.
func (s settings) scope() *gophercloud.AuthScope {
	switch {
	case s.text("trust_id") != "":
		return &gophercloud.AuthScope{TrustID: s.text("trust_id")}
	case s.text("system_scope") != "":
		return &gophercloud.AuthScope{System: true}
	case s.text("project_id") != "":
		return &gophercloud.AuthScope{ProjectID: s.text("project_id")}
	case s.text("project_name") != "":
		return &gophercloud.AuthScope{ProjectName: s.text("project_name"), DomainID: s.text("project_domain_id", "domain_id"), DomainName: s.text("project_domain_name", "domain_name")}
	case s.text("domain_id", "domain_name") != "":
		return &gophercloud.AuthScope{DomainID: s.text("domain_id"), DomainName: s.text("domain_name")}
	}
	return nil
}
