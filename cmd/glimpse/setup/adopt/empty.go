package adopt

import (
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// In oslo.config, an empty value never selects the default. It is an empty text or list, or None for a number. It is invalid
// for a boolean, for a text with choices, and for a list that needs brackets. For most options, the default has the same
// meaning. The other options are in these lists.
var (
	// validIfEmpty contains the options whose empty value replaces a default. The new configuration has the empty value, too.
	validIfEmpty = strings.Fields(`ignore_user_roles service_token_roles allow_methods allow_headers expose_headers
		default_publisher_id topics`)

	// doubtfulIfEmpty contains the options whose empty value fails in Glance, or has no equivalent in Glimpse.
	doubtfulIfEmpty = strings.Fields(`bind_host bind_port image_size_cap limit_param_default api_limit_max image_member_quota
		image_property_quota image_tag_quota image_location_quota user_storage_quota hashing_algorithm scrub_time image_cache_max_size
		property_protection_rule_format policy_file enforce_scope enforce_new_defaults disk_formats container_formats
		require_image_format_match allow_credentials max_age task_time_to_live max_parallel_stores allowed_schemes disallowed_schemes
		allowed_hosts disallowed_hosts allowed_ports disallowed_ports output_format extra_properties control_exchange interface
		token_cache_time service_token_roles_required stores default_store filesystem_store_datadir https_insecure rbd_store_pool
		s3_store_bucket_url_format default_swift_reference swift_store_auth_version swift_store_container swift_store_endpoint_type
		swift_store_service_type`)

	// storeNumbers contains the converted numbers of stores. Only None makes a store use the section backend_defaults.
	storeNumbers = strings.Fields(`weight filesystem_store_file_perm filesystem_store_timeout rbd_store_chunk_size rados_connect_timeout
		swift_store_multiple_containers_seed swift_store_expire_soon_interval swift_store_retry_get_count`)
)

// keepsEmpty reports whether the empty value of an option must be converted. It reports one that is doubtful.
func (c *converter) keepsEmpty(option string, v osloconfig.Value) bool {
	if slices.Contains(doubtfulIfEmpty, option) {
		c.Report.add(Check, v.Name, "the value is empty. Glance does not replace it with the default, but the new configuration does")
	}
	return slices.Contains(validIfEmpty, option)
}
