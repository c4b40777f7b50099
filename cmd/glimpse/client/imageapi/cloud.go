package imageapi

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// settings contains the keys of one cloud. Their names and their meaning are those of openstacksdk.
type settings map[string]any

// authKeys contains the supported keys of the section auth, and authAliases their former names.
var (
	authKeys = strings.Fields(`auth_url token username user_id password passcode application_credential_id application_credential_name
		application_credential_secret system_scope project_name project_id user_domain_name user_domain_id project_domain_name
		project_domain_id domain_name domain_id default_domain default_domain_id default_domain_name trust_id endpoint auth_methods`)
	authAliases = map[string]string{
		"tenant_id": "project_id", "tenant_name": "project_name", "project": "project_name", "userid": "user_id",
		"user": "username", "user_name": "username", "auth_token": "token", "url": "endpoint",
	}
)

// text returns the first of these keys that has a value.
func (s settings) text(keys ...string) string {
	for _, k := range keys {
		if v, _ := s[k].(string); v != "" {
			return v
		}
	}
	return ""
}

// list is text for a value that can be a list, or a text with commas.
func (s settings) list(keys ...string) (list []string) {
	for _, k := range keys {
		items, _ := s[k].([]any)
		for _, item := range append(slices.Clip(items), s[k]) {
			text, _ := item.(string)
			for part := range strings.SplitSeq(text, ",") {
				if part = strings.TrimSpace(part); part != "" {
					list = append(list, part)
				}
			}
		}
		if len(list) > 0 {
			break
		}
	}
	return list
}

func (s settings) section(key string) settings {
	m, _ := s[key].(map[string]any)
	return m
}

// with returns a copy in which the values of each layer replace the earlier ones. An empty value replaces nothing.
// The names of all keys have _ instead of -.
func (s settings) with(layers ...settings) settings {
	all := settings{}
	for _, layer := range append([]settings{s}, layers...) {
		for _, k := range slices.Sorted(maps.Keys(layer)) {
			name := strings.ReplaceAll(k, "-", "_")
			if inner := layer.section(k); inner != nil {
				all[name] = map[string]any(all.section(name).with(inner))
			} else if layer[k] != nil && layer[k] != "" {
				all[name] = layer[k]
			}
		}
	}
	return all
}

// credentials returns the keys of the section auth by their current names. They win if they stand beside this section.
func (s settings) credentials() settings {
	auth, layers := settings{}, []settings{s.section("auth"), s}
	for _, layer := range layers {
		for _, former := range slices.Sorted(maps.Keys(authAliases)) {
			auth = auth.with(settings{authAliases[former]: layer[former]})
		}
	}
	for _, layer := range layers {
		for _, k := range authKeys {
			if text := layer.text(k); text != "" {
				auth[k] = text
			}
		}
	}
	return auth
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

// expand replaces placeholders such as {region_name} by the values of the cloud.
func (s settings) expand(text string) string {
	return placeholder.ReplaceAllStringFunc(text, func(p string) string { return cmp.Or(s.text(strings.Trim(p, "{}")), p) })
}

// inRegion returns the cloud with the values of a region. "" selects the first region. A cloud that names regions has no
// others, because its endpoints and passwords may be wrong there.
func (s settings) inRegion(wanted string, warn warner) (settings, error) {
	regions, _ := s["regions"].([]any)
	if len(regions) == 0 {
		for _, name := range s.list("region_name") {
			regions = append(regions, name)
		}
	}
	var names []string
	for _, v := range regions {
		region, ok := v.(map[string]any)
		if !ok {
			region = map[string]any{"name": v}
		}
		name := settings(region).text("name")
		if wanted == "" && !slices.Contains(s.list("region_name"), name) && s["region_name"] != nil {
			warn.printf("region_name is ignored, because the first entry of regions is the default: %q", name)
		}
		if wanted == "" || wanted == name {
			return s.with(settings(region).section("values"), settings{"region_name": name}), nil
		}
		names = append(names, name)
	}
	if len(names) > 0 {
		return nil, fmt.Errorf("clouds.yaml has no region %q for this cloud, only %q; add it to the list regions", wanted, names)
	}
	return s.with(settings{"region_name": wanted}), nil
}

// environment returns the cloud in the OS_* variables.
func environment() settings {
	s := settings{}
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "OS_") && getVariable(name) != "" {
			s[strings.ToLower(name[3:])] = getVariable(name)
		}
	}
	if s["interface"] != nil {
		delete(s, "endpoint_type")
	}
	return s
}

// overrides returns the variables with which the command openstack replaces the values of a cloud in clouds.yaml.
func overrides() settings {
	all, s := environment(), settings{}
	further := strings.Fields("region_name interface auth_type cacert cert key identity_api_version")
	for _, k := range slices.Concat(authKeys, unsupportedKeys, further) {
		s[k] = all[k]
	}
	s["project_id"], s["project_name"] = all.text("project_id", "tenant_id"), all.text("project_name", "tenant_name")
	return s.with()
}
