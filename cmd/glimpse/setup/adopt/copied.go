package adopt

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"glimpse/proxy/api/imageschema"
	"glimpse/registry/base/osloconfig"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/yamlfile"
)

// conversion returns the value of a key. Its errors describe the valid values.
type conversion func(osloconfig.Value) (any, error)

// copied contains the settings with an equivalent key. Former names have the form section/option.
var copied = []struct {
	section, option, key string
	convert              conversion
	former               string
}{
	{"DEFAULT", "public_endpoint", "api.public_endpoint", toText, ""},
	{"DEFAULT", "image_size_cap", "api.image_size_cap", toSize, ""},
	{"DEFAULT", "limit_param_default", "api.limit_param_default", toNumber, ""},
	{"DEFAULT", "api_limit_max", "api.api_limit_max", toNumber, ""},
	{"DEFAULT", "show_multiple_locations", "api.show_multiple_locations", toFlag, ""},
	{"DEFAULT", "show_image_direct_url", "api.show_image_direct_url", toFlag, ""},
	{"DEFAULT", "image_member_quota", "api.image_member_quota", toQuota, ""},
	{"DEFAULT", "image_property_quota", "api.image_property_quota", toQuota, ""},
	{"DEFAULT", "image_tag_quota", "api.image_tag_quota", toQuota, ""},
	{"DEFAULT", "image_location_quota", "api.image_location_quota", toQuota, ""},
	{"DEFAULT", "user_storage_quota", "api.user_storage_quota", toStorageQuota, ""},
	{"DEFAULT", "use_keystone_limits", "api.use_keystone_limits", toFlag, ""},
	{"oslo_limit", "endpoint_id", "auth.keystone.limit_endpoint_id", toText, ""},
	{"DEFAULT", "hashing_algorithm", "api.hashing_algorithm", toHash, ""},
	{"DEFAULT", "metadata_encryption_key", "api.metadata_encryption_key", toText, ""},
	{"DEFAULT", "delayed_delete", "api.delayed_delete", toFlag, ""},
	{"DEFAULT", "scrub_time", "api.scrub_time", toSeconds, ""},
	{"DEFAULT", "image_cache_max_size", "cache.disk.size", toSize, ""},
	{"DEFAULT", "property_protection_rule_format", "auth.property_protection_rule_format", toText, ""},
	{"oslo_policy", "enforce_scope", "auth.enforce_scope", toFlag, ""},
	{"image_format", "disk_formats", "api.disk_formats", toList, "DEFAULT/disk_formats"},
	{"image_format", "container_formats", "api.container_formats", toList, "DEFAULT/container_formats"},
	{"image_format", "require_image_format_match", "api.require_image_format_match", toFlag, "DEFAULT/require_image_format_match"},
	{"image_format", "gpt_safety_checks_nonfatal", "api.gpt_safety_checks_nonfatal", toList, "DEFAULT/gpt_safety_checks_nonfatal"},
	{"oslo_middleware", "enable_proxy_headers_parsing", "api.enable_proxy_headers_parsing", toFlag, ""},
	{"healthcheck", "disable_by_file_path", "api.disable_by_file_path", toText, ""},
	{"cors", "allow_credentials", "cors.allow_credentials", toFlag, ""},
	{"cors", "expose_headers", "cors.expose_headers", toList, ""},
	{"cors", "max_age", "cors.max_age", toSeconds, ""},
	{"cors", "allow_methods", "cors.allow_methods", toList, ""},
	{"cors", "allow_headers", "cors.allow_headers", toList, ""},
	{"barbican", "barbican_endpoint", "signatures.barbican_endpoint", toText, ""},
	{"task", "task_time_to_live", "import.task_ttl", toHours, "DEFAULT/task_time_to_live"},
	{"image_import_opts", "max_parallel_stores", "import.max_parallel_stores", toNumber, ""},
	{"import_filtering_opts", "allowed_schemes", "import.allowed_schemes", toList, ""},
	{"import_filtering_opts", "disallowed_schemes", "import.disallowed_schemes", toList, ""},
	{"import_filtering_opts", "allowed_hosts", "import.allowed_hosts", toList, ""},
	{"import_filtering_opts", "disallowed_hosts", "import.disallowed_hosts", toList, ""},
	{"import_filtering_opts", "allowed_ports", "import.allowed_ports", toNumbers, ""},
	{"import_filtering_opts", "disallowed_ports", "import.disallowed_ports", toNumbers, ""},
	{"image_conversion", "output_format", "import.convert_to", toText, ""},
	{"inject_metadata_properties", "ignore_user_roles", "import.inject_ignore_roles", toList, ""},
	{"glance_download_properties", "extra_properties", "import.glance_download_properties", toList, "glance_download_opts/extra_properties"},
	{"DEFAULT", "disabled_notifications", "notifications.disabled_notifications", toList, ""},
	{"DEFAULT", "default_publisher_id", "notifications.default_publisher_id", toText, ""},
	{"DEFAULT", "control_exchange", "notifications.control_exchange", toText, ""},
}

// copy sets a key to the converted value of a setting.
func (c *converter) copy(key string, from osloconfig.Value, convert conversion) {
	value, err := convert(from)
	if err != nil {
		c.Report.add(Action, from.Name, err.Error()+": set "+key)
		return
	}
	c.set(key, value, from)
}

func (c *converter) copySettings() {
	for _, s := range copied {
		v, ok := c.get(s.section, s.option, parseNames(s.former)...)
		if !ok {
			continue
		}
		if c.document.index(s.key) >= 0 {
			c.Report.add(NoEffect, v.Name, "the paste file has this setting, too")
			continue
		}
		c.copy(s.key, v, s.convert)
	}
	if v, ok := c.get("DEFAULT", "property_protection_file"); ok {
		c.setPath("auth.property_protection_file", v, false)
	}
	if path, err := c.FindFile("schema-image.json"); err == nil && !isDefaultSchema(path) {
		c.document.set("api.image_schema_file", path, "Glance reads this file if it exists")
		c.Paths = append(c.Paths, Path{"api.image_schema_file", path, false})
	}
	c.reportAll(Check, "barbican", "cafile certfile insecure keyfile verify_ssl verify_ssl_path", "Glimpse checks the certificate of Barbican with cafile and insecure of auth.keystone: if another CA has signed it, add this CA to the file")
}

// isDefaultSchema reports whether a node needs no file with the schemas of image properties.
func isDefaultSchema(path string) bool {
	content, err := yamlfile.ReadObject(path)
	if err != nil {
		return false // the node names the mistake
	}
	p, err := imageschema.New(content)
	return err == nil && p.IsDefault()
}

func toText(v osloconfig.Value) (any, error) { return v.Text, nil }

func toFlag(v osloconfig.Value) (any, error) {
	is, err := v.Bool()
	if err != nil {
		return nil, errors.New("the value is neither true nor false")
	}
	return is, nil
}

func toNumber(v osloconfig.Value) (any, error) {
	n, err := v.Int()
	if err != nil {
		return nil, errors.New("the value is not a number")
	}
	return n, nil
}

// toQuota converts a quota. In Glance, all negative numbers mean "no limit".
func toQuota(v osloconfig.Value) (any, error) {
	n, err := v.Int()
	if err != nil {
		return nil, errors.New("the value is not a number")
	}
	return max(n, -1), nil
}

func toSeconds(v osloconfig.Value) (any, error) { return withUnit(v, "s") }
func toHours(v osloconfig.Value) (any, error)   { return withUnit(v, "h") }
func toMiB(v osloconfig.Value) (any, error)     { return withUnit(v, "MiB") }

func withUnit(v osloconfig.Value, unit string) (any, error) {
	n, err := toCount(v)
	if err != nil {
		return nil, err
	}
	return fmt.Sprint(n, unit), nil
}

func toCount(v osloconfig.Value) (any, error) {
	if n, err := v.Int(); err == nil && n >= 0 {
		return n, nil
	}
	return nil, errors.New("the value is not a number from 0")
}

func toSize(v osloconfig.Value) (any, error) {
	n, err := v.Int()
	if err != nil || n < 0 {
		return nil, errors.New("the value is not a number of bytes")
	}
	return settings.Size(n).Exact(), nil
}

var storageQuota = regexp.MustCompile(`^(\d+)(?:([KMGT]?)B)?$`)

// toStorageQuota converts a quota such as 500GB, in which GB means 1024³ bytes.
func toStorageQuota(v osloconfig.Value) (any, error) {
	m := storageQuota.FindStringSubmatch(v.Text)
	if m == nil {
		return nil, errors.New("the value is not a size such as 500GB")
	}
	if m[2] == "" {
		n, err := strconv.ParseInt(m[1], 10, 64)
		if err != nil {
			return nil, errors.New("the value is too large")
		}
		return settings.Size(n).Exact(), nil
	}
	return m[1] + m[2] + "iB", nil
}

func toHash(v osloconfig.Value) (any, error) {
	if v.Text != "sha512" && v.Text != "sha256" {
		return nil, errors.New("Glimpse supports sha512 and sha256")
	}
	return v.Text, nil
}

func toList(v osloconfig.Value) (any, error) {
	if list := v.List(); list != nil {
		return list, nil
	}
	return []string{}, nil
}

func toNumbers(v osloconfig.Value) (any, error) {
	numbers := []int{}
	for _, text := range v.List() {
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, errors.New("the value is not a list of numbers")
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

func (c *converter) convertImport() {
	c.copyNames("DEFAULT", "enabled_import_methods", "import.methods", "glance-direct", "web-download", "copy-image", "glance-download")
	c.copyNames("image_import_opts", "image_import_plugins", "import.plugins", "image_decompression", "image_conversion", "inject_image_metadata", "no_op")
	if v, ok := c.get("inject_metadata_properties", "inject"); ok {
		pairs, err := v.Pairs()
		if err != nil {
			c.Report.add(Action, v.Name, "the value has not the form name:value, name:value: set import.inject")
		}
		properties := map[string]string{}
		for _, p := range pairs {
			properties[strings.Trim(p.Key, `"'`)] = strings.Trim(p.Value, `"'`)
		}
		if len(properties) > 0 {
			c.set("import.inject", properties, v)
		}
	}
	if v, ok := c.get("DEFAULT", "worker_self_reference_url"); ok {
		c.set("import.glance_urls", []string{v.Text}, v)
		c.Report.add(Check, v.Name, "Glimpse sends requests for images that this Glance has staged to this address. If further Glance nodes run beside Glimpse, add their addresses to import.glance_urls")
	}
}

// copyNames copies a list of names, without those that Glimpse does not know.
func (c *converter) copyNames(section, option, key string, known ...string) {
	v, ok := c.Get(section, option)
	if !ok {
		return
	}
	names := []string{}
	for _, name := range v.List() {
		switch {
		case name == "":
		case slices.Contains(known, name):
			names = append(names, name)
		default:
			c.Report.add(Action, osloconfig.Name{Section: section, Option: option}, "Glimpse does not know all elements of this list. It has "+strings.Join(known, ", "))
		}
	}
	c.set(key, names, v)
}
