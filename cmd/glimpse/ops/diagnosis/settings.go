package diagnosis

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/api/imageschema"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
)

// maxValue is the length of the longest value that a sentence shows.
const maxValue = 60

// Keys whose values have the same effect exactly if they are equal. The order within a list does not count.
var (
	// accessKeys must be equal on all nodes, also on hypervisors.
	accessKeys = []string{"auth.enforce_new_defaults", "auth.enforce_scope"}
	// memberKeys must be equal on all members with a database.
	memberKeys = []string{
		"api.limit_param_default", "api.api_limit_max", "api.show_multiple_locations", "api.show_image_direct_url", "api.single_store",
		"api.image_size_cap", "api.image_member_quota", "api.image_property_quota", "api.image_tag_quota", "api.image_location_quota",
		"api.use_keystone_limits", "api.hashing_algorithm", "api.require_image_format_match", "api.gpt_safety_checks_nonfatal",
		"api.disk_formats", "api.container_formats", "api.delayed_delete", "cache.share", "cache.warm", "import.methods",
	}
	// zoneKeys must be equal on the members of one zone. Other zones may have their own load balancer and network.
	zoneKeys = []string{
		"api.enable_proxy_headers_parsing", "api.direct_downloads", "api.direct_clients", "api.compress_downloads", "log.trusted_proxies",
		"cors.allowed_origin", "import.allowed_schemes", "import.disallowed_schemes", "import.allowed_hosts", "import.disallowed_hosts",
		"import.allowed_ports", "import.disallowed_ports",
	}
)

// Setup contains the configuration, the policy and the schema that a node uses now.
type Setup struct {
	Config config.Config
	Policy *policy.Engine
	Schema *imageschema.Properties // nil: the node has no database
	Secret []byte                  // of the cluster
}

// settingList collects the settings of a node.
type settingList struct {
	Setup
	values map[string]reflect.Value // by key
	all    []Setting
}

// describe returns the facts that change only with the configuration.
func (s Setup) describe() Facts {
	c := s.Config
	l := settingList{Setup: s, values: map[string]reflect.Value{}}
	for _, k := range settings.Keys(&c) {
		l.values[k.Path] = k.Value
	}
	// The kinds of node use their settings differently, so a node of the other kind has only one difference.
	kind := "a database"
	if c.Registry.Upstream != "" {
		kind = "an Image service"
	}
	l.add("registry.url", "", kind)
	l.addKeys(kind, accessKeys...)
	rules, properties := s.Policy.Effect()
	l.all = append(l.all, Setting{Key: "auth.policy_file", Scope: kind, Hidden: true, Parts: digestParts(rules)})
	l.all = append(l.all, Setting{Key: "auth.property_protection_file", Scope: kind, Hidden: true, Value: digest(nil, properties)})
	if c.Registry.Upstream != "" {
		return Facts{Settings: l.all}
	}
	l.addSecrets("api.metadata_encryption_key", true, c.API.MetadataEncryptionKey)
	f := Facts{SecretID: digest(s.Secret, "")}
	if c.Node.Role != "client" {
		l.addMemberSettings()
		f.Stores = l.addStores()
	}
	f.Settings = l.all
	return f
}

func digestParts(texts map[string]string) map[string]string {
	parts := map[string]string{}
	for name, text := range texts {
		parts[name] = digest(nil, text)
	}
	return parts
}

func (l *settingList) add(key, scope string, value any) {
	s := Setting{Key: key, Scope: scope, Value: format(reflect.ValueOf(value))}
	if len(s.Value) > maxValue {
		s.Value, s.Hidden = digest(nil, s.Value), true
	}
	l.all = append(l.all, s)
}

func (l *settingList) addKeys(scope string, keys ...string) {
	for _, key := range keys {
		l.add(key, scope, l.values[key].Interface())
	}
}

// addSecrets adds the keys of a rotation. With signs, the node itself uses the first key.
func (l *settingList) addSecrets(key string, signs bool, secrets ...secret.Text) {
	s := Setting{Key: key, Scope: digest(l.Secret, ""), Hidden: true}
	for _, secret := range secrets {
		//mutate:replace TestFactsContainOnlyKeyedDigestsOfSecrets l.Secret => nil
		s.Accepts = append(s.Accepts, digest(l.Secret, key+"\x00"+secret.Reveal()))
	}
	if signs && len(secrets) > 0 {
		s.Value = s.Accepts[0]
	}
	l.all = append(l.all, s)
}

// format returns the same text for values with the same effect.
func format(v reflect.Value) string {
	switch {
	case v.Type() == reflect.TypeFor[settings.Size]():
		return settings.Size(v.Int()).Exact()
	case v.Kind() == reflect.Slice:
		var items []string
		for _, item := range v.Seq2() {
			items = append(items, format(item))
		}
		slices.Sort(items)
		return "[" + strings.Join(slices.Compact(items), ", ") + "]"
	case v.Kind() == reflect.String && v.Len() == 0:
		return `""`
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return format(v.Elem())
	case v.Kind() == reflect.Struct && !v.Type().Implements(reflect.TypeFor[fmt.Stringer]()):
		var fields []string
		for f, value := range v.Fields() {
			if f.IsExported() && !value.IsZero() {
				fields = append(fields, strings.ToLower(f.Name)+": "+format(value))
			}
		}
		return "{" + strings.Join(fields, ", ") + "}"
	}
	return fmt.Sprint(v.Interface())
}

// addMemberSettings leaves out each key that another setting has turned off.
func (l *settingList) addMemberSettings() {
	c, zone := l.Config, "zone "+l.Config.Node.Zone
	l.addKeys("", memberKeys...)
	l.addKeys(zone, zoneKeys...)
	l.addKeys("", "auth.mode")
	l.addSecrets("links.keys", true, c.Links.Keys...)
	l.addSecrets("links.swift_keys", false, c.Links.SwiftKeys...)
	l.add("api.public_endpoint", zone, publicEndpoint(c.API.PublicEndpoint))
	l.add("import.plugins", "", "["+strings.Join(c.Import.Plugins, ", ")+"]") // they run in this order
	l.add("notifications.transport_url", "", describeUse(c.Notifications.TransportURL != ""))
	l.add("notifications.webhook_url", "", describeUse(c.Notifications.WebhookURL != ""))
	l.addKeys("", "notifications.audit.driver")
	l.all = append(l.all, Setting{Key: "api.image_schema_file", Hidden: true, Value: digest(nil, l.Schema.Effect())})
	for _, group := range []struct {
		inUse bool
		keys  []string
	}{
		{c.Auth.Mode == "keystone", []string{"auth.keystone.service_token_roles", "auth.keystone.service_token_roles_required"}},
		{!c.API.UseKeystoneLimits, []string{"api.user_storage_quota"}},
		{c.API.DelayedDelete, []string{"api.scrub_time"}},
		{c.Links.Enabled(), []string{"links.max_lifetime", "links.temp_url_lifetime"}},
		{slices.Contains(c.Import.Plugins, "image_conversion"), []string{"import.convert_to"}},
		{slices.Contains(c.Import.Plugins, "inject_image_metadata"), []string{"import.inject", "import.inject_ignore_roles"}},
		{c.Notifications.TransportURL != "", []string{"notifications.topics", "notifications.control_exchange"}},
		{c.Notifications.TransportURL != "" || c.Notifications.WebhookURL != "", []string{"notifications.disabled_notifications"}},
	} {
		if group.inUse {
			l.addKeys("", group.keys...)
		}
	}
	if c.Auth.Mode == "trusted-headers" {
		l.addKeys(zone, "auth.trusted_headers.from")
	}
	// A small number gives a node almost no data beside nodes whose weight is the size of their cache.
	isSmall := c.Node.Weight.IsNumber() && c.Node.Weight.Of(0) < 1<<20
	l.add("node.weight", "", map[bool]string{true: "a number", false: "a percentage"}[isSmall])
}

func describeUse(isSet bool) string {
	if isSet {
		return "set"
	}
	return "not set"
}

// publicEndpoint returns one text for all spellings of an address, without credentials.
func publicEndpoint(address string) string {
	u, err := url.Parse(address)
	if err != nil || address == "" {
		return ""
	}
	host := strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return u.Scheme + "://" + host + strings.TrimRight(u.Path, "/")
}

// addStores adds the settings of the stores that the node reads. Credentials and the addresses of servers may differ.
func (l *settingList) addStores() (all []StoreFacts) {
	c, stores := l.Config, DecodeStores(l.Config)
	self, zone := Member{Zone: c.Node.Zone, Edge: c.Cluster.Edge}, "zone "+c.Node.Zone
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		oc, key := stores[id], "stores."+id+"."
		place, traits := oc.Place(), oc.Traits()
		if oc.IsNodeLocal() {
			place.Folders = nil
		}
		where := fmt.Sprint(oc.Type, place.Container, format(reflect.ValueOf(place.Folders)))
		all = append(all, StoreFacts{ID: id, Zone: oc.Zone, Place: digest(nil, where)})
		if !self.Reads(oc.Zone) {
			continue
		}
		if oc.Zone == "" { // the records of the stores with a zone show these differences at once
			l.add(key+"type", "", oc.Type)
			if traits.ContainerKey != "" {
				l.add(key+traits.ContainerKey, "", place.Container)
			}
			if traits.FSIDKey != "" && place.Server != "" {
				l.add(key+traits.FSIDKey, "", "the fsid "+place.Server)
			}
		}
		if traits.Folder {
			l.add(key+"shared", "", !oc.IsNodeLocal())
		}
		if len(place.Folders) > 0 { // locations contain the path
			l.add(key+"path", "", place.Folders)
		}
		if traits.FormerKey != "" && !oc.IsNodeLocal() {
			l.add(key+traits.FormerKey, "", place.Former)
		}
		l.add(key+"read_only", zone, oc.ReadOnly)
		l.add(key+"weight", zone, oc.Weight)
		l.add(key+"store_as", "", oc.StoreAs)
		if oc.StoreAs == "raw" {
			l.add(key+"raw_max_size", "", oc.RawMaxSize)
			l.add(key+"raw_owners", "", oc.RawOwners)
			l.add(key+"raw_visibilities", "", oc.RawVisibilities)
			l.add(key+"raw_tags", "", oc.RawTags)
		}
	}
	// Each site may send its uploads to its own store.
	if own, ok := stores[c.DefaultStore]; ok && own.Zone == "" && !self.Edge {
		l.add("default_store", "", c.DefaultStore)
	}
	l.add("default_store", zone, c.DefaultStore)
	return all
}
