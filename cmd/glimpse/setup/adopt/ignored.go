package adopt

import (
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// Texts that several entries of the tables use.
const (
	noWorkers     = "a Glimpse node is one process without workers. See limits in docs/keys.md"
	ownLog        = "Glimpse writes its log to standard error, from where systemd or the container takes it"
	ownCache      = "Glimpse has its own cache, see cache. When Glance is gone, you can delete the folder of its cache"
	ownStaging    = "Glimpse keeps staged images in the default store"
	noRPC         = "Glimpse needs no RPC"
	ownDelete     = "Glimpse removes the data of deleted images itself"
	formerOption  = "a current Glance has no such option either"
	ownMessaging  = "Glimpse manages its connections to RabbitMQ itself"
	ownDatabase   = "Glimpse manages its connections to the database itself, see registry.max_open_conns"
	ownTokenCache = "Glimpse keeps validated tokens in its own memory"
	ownLimits     = "Glimpse reads limits with the login in auth.keystone. This user needs the role reader for the whole system"
	noNeed        = "Glimpse needs no such setting"
	otherStore    = "no enabled store of Glance uses it"
)

// ignored contains the settings without effect in Glimpse. * means all options of the section.
var ignored = []struct{ section, options, reason string }{
	{"DEFAULT", "workers backlog tcp_keepidle http_keepalive client_socket_timeout max_header_line max_request_id_length graceful_shutdown_timeout wsgi_default_pool_size wsgi_keep_alive wsgi_log_format wsgi_server_debug run_external_periodic_tasks log_options", noWorkers},
	{"DEFAULT", "debug use_json log_file logfile log_dir logdir log_config_append log_config log-config log_date_format use_syslog syslog_log_facility use_journal use_eventlog use_stderr watch_log_file default_log_levels log_rotate_interval log_rotate_interval_type log_rotation_type max_logfile_count max_logfile_size_mb logging_context_format_string logging_default_format_string logging_debug_format_suffix logging_exception_prefix logging_user_identity_format instance_format instance_uuid_format rate_limit_burst rate_limit_except_level rate_limit_interval fatal_deprecations publish_errors verbose log_format log_color", ownLog},
	{"DEFAULT", "image_cache_dir image_cache_driver image_cache_stall_time image_cache_sqlite_db cache_prefetcher_interval", ownCache},
	{"DEFAULT", "node_staging_uri", ownStaging},
	{"os_glance_staging_store", "*", ownStaging},
	{"os_glance_tasks_store", "*", ownStaging},
	{"DEFAULT", "rpc_conn_pool_size rpc_ping_enabled rpc_response_timeout rpc_thread_pool_size executor_thread_pool_size conn_pool_min_size conn_pool_ttl rpc_backend allowed_rpc_exception_modules", noRPC},
	{"DEFAULT", "scrub_pool_size wakeup_time daemon restore restrict scrubber_datadir cleanup_scrubber", ownDelete},
	{"DEFAULT", "allow_additional_image_properties digest_algorithm enable_v1_api enable_v2_api enable_v1_registry enable_v2_registry registry_host registry_port registry_client_protocol registry_client_cert_file registry_client_key_file registry_client_ca_file registry_client_insecure registry_client_timeout use_user_token data_api owner_is_tenant admin_role send_identity_headers secure_proxy_ssl_header admin_user admin_password admin_tenant_name auth_url auth_strategy auth_region enforce_secure_rbac", formerOption},
	{"DEFAULT", "backdoor_port backdoor_socket pydev_worker_debug_host pydev_worker_debug_port pipe_handle http_retries do_secure_hash state_path lock_path disable_process_locking allow_anonymous_access", noNeed},
	{"DEFAULT", "cinder_catalog_info cinder_endpoint_template", "only stores of the type cinder use it"},
	{"DEFAULT", "location_strategy", "Glimpse reads the store with the highest weight first"},
	{"database", "backend connection_debug connection_recycle_time idle_timeout connection_trace db_inc_retry_interval db_max_retries db_max_retry_interval db_retry_interval max_overflow max_pool_size min_pool_size max_retries mysql_enable_ndb mysql_sql_mode mysql_wsrep_sync_wait pool_timeout retry_interval sqlite_synchronous sqlite_db use_db_reconnect use_tpool synchronous_reader sqlalchemy_max_overflow sql_max_retries sqlalchemy_pool_timeout reconnect_interval", ownDatabase},
	{"DEFAULT", "sql_idle_timeout sql_connection_debug sql_connection_trace sql_max_overflow sql_max_retries sql_retry_interval db_backend dbapi_use_tpool sqlite_synchronous", ownDatabase},
	{"database", "slave_connection asyncio_connection asyncio_slave_connection", "Glimpse uses one database address, registry.url"},
	{authtoken, "memcached_servers memcache_servers memcache_pool_conn_get_timeout memcache_pool_dead_retry memcache_pool_maxsize memcache_pool_socket_timeout memcache_pool_unused_timeout memcache_secret_key memcache_security_strategy memcache_use_advanced_pool memcache_sasl_enabled memcache_username memcache_password memcache_tls_enabled memcache_tls_cafile memcache_tls_certfile memcache_tls_keyfile memcache_tls_allowed_ciphers cache revocation_cache_time check_revocations_for_cached signing_dir hash_algorithms", ownTokenCache},
	{authtoken, "auth_version delay_auth_decision enforce_token_bind http_connect_timeout http_request_max_retries include_service_catalog service_type collect_timing split_loggers timeout", noNeed},
	{"oslo_limit", "auth_section auth_type auth_url cafile certfile collect_timing connect_retries connect_retry_delay default_domain_id default_domain_name domain_id domain_name endpoint_override insecure keyfile max_version min_version password project_domain_id project_domain_name project_id project_name region_name service_name service_type split_loggers status_code_retries status_code_retry_delay retriable_status_codes system_scope tenant_id tenant_name timeout tls_ciphers tls_min_version trust_id user_domain_id user_domain_name user_id username user-name user_name valid_interfaces version interface endpoint_service_name endpoint_service_type endpoint_region_name endpoint_interface", ownLimits},
	{rabbit, "amqp_auto_delete direct_mandatory_flag enable_cancel_on_failover heartbeat_in_pthread heartbeat_rate heartbeat_timeout_threshold hostname processname use_queue_manager kombu_compression kombu_failover_strategy kombu_missing_consumer_retry_timeout kombu_reconnect_timeout kombu_reconnect_delay kombu_reconnect_splay rpc_conn_pool_size rabbit_ha_queues rabbit_interval_max rabbit_login_method rabbit_qos_prefetch_count rabbit_quorum_delivery_limit rabbit_quorum_max_memory_bytes rabbit_quorum_max_memory_length rabbit_quroum_max_memory_bytes rabbit_quroum_max_memory_length rabbit_retry_backoff rabbit_retry_interval rabbit_stream_fanout rabbit_transient_queues_ttl rabbit_transient_quorum_queue ssl_enforce_fips_mode ssl_enforce_hostname_verification ssl_version kombu_ssl_version rabbit_host rabbit_port rabbit_hosts rabbit_userid rabbit_password rabbit_virtual_host rabbit_max_retries fake_rabbit conn_pool_min_size conn_pool_ttl amqp_durable_queues rabbit_quorum_queue rabbit_use_ssl ssl kombu_ssl_ca_certs ssl_ca_file kombu_ssl_certfile ssl_cert_file kombu_ssl_keyfile ssl_key_file", ownMessaging},
	{messaging, "retry", ownMessaging},
	{"DEFAULT", "notification_topics amqp_auto_delete kombu_reconnect_delay rabbit_ha_queues rabbit_login_method rabbit_retry_backoff", ownMessaging},
	{"rpc_notifier2", "*", ownMessaging},
	{"amqp1", "*", ownMessaging},
	{"oslo_messaging_amqp", "*", ownMessaging},
	{"oslo_messaging_kafka", "*", ownMessaging},
	{"oslo_messaging_zmq", "*", ownMessaging},
	{"oslo_middleware", "http_basic_auth_user_file max_request_body_size secure_proxy_ssl_header", noNeed},
	{"DEFAULT", "osapi_max_request_body_size max_request_body_size", noNeed},
	{"oslo_policy", "policy_default_rule remote_content_type remote_ssl_ca_crt_file remote_ssl_client_crt_file remote_ssl_client_key_file remote_ssl_verify_server_crt remote_timeout", "Glimpse has all rules, and calls no other service for them"},
	{"DEFAULT", "policy_default_rule", "Glimpse has all rules, and calls no other service for them"},
	{"healthcheck", "path detailed backends allowed_source_ranges ignore_proxied_requests", "Glimpse serves /healthcheck, and /readyz on listen.ops"},
	{"task", "task_executor work_dir eventlet_executor_pool_size", "see import.max_parallel and import.work_dir"},
	{"taskflow_executor", "conversion_format engine_mode max_workers", "see import.max_parallel"},
	{"wsgi", "python_interpreter task_pool_threads", noWorkers},
	{"paste_deploy", "config_file flavor", noNeed},
	{"oslo_concurrency", "*", "Glimpse needs no lock files"},
	{"oslo_reports", "*", "Glimpse has /debug/pprof on listen.ops instead"},
	{"profiler", "*", "Glimpse does not support OSProfiler"},
	{"barbican", "auth_endpoint barbican_api_version barbican_endpoint_type barbican_region_name collect_timing number_of_retries retry_delay send_service_user_token split_loggers timeout tls_ciphers tls_min_version", "Glimpse reads certificates with the token of the user. The interface, region_name and cafile of auth.keystone also apply to Barbican"},
	{"barbican_service_user", "*", "Glimpse reads certificates with the token of the user"},
	{"key_manager", "*", "Glimpse reads certificates from Barbican or from the folder in signatures.certificates"},
	{"vault", "*", "Glimpse reads certificates from Barbican or from the folder in signatures.certificates"},
	{"os_brick", "*", "only stores of the type cinder use it"},
	{"service_user", "*", "only stores of the type cinder use it"},
	{"audit_middleware_notifications", "*", "only the audit middleware uses it"},
	{"ssl", "ciphers version", noNeed},
	{"oslo_middleware_tracing", "*", "Glimpse has its own traces: see tracing in glimpse.example.yaml"},
	{"oslo_versionedobjects", "*", noNeed},
	{"cache", "*", ownTokenCache},
}

// rejected contains settings that need an action.
var rejected = []struct{ section, options, action string }{
	{authtoken, "identity_uri auth_host auth_port auth_protocol auth_admin_prefix admin_user admin_password admin_tenant_name admin_token", "Glimpse does not read this old form of the login: set auth.keystone"},
	{"DEFAULT", "config_source", "this command reads no such source: add its settings as the first file"},
	{"store_type_location_strategy", "store_type_preference", "give the preferred stores a higher weight: set stores.ID.weight"},
	{"healthcheck", "disable_by_file_paths enable_by_file_paths", "Glimpse observes one file for all ports: set api.disable_by_file_path"},
	{"image_format", "vmdk_allowed_types", "Glimpse accepts streamOptimized and monolithicSparse. Convert images of other types before the upload"},
}

// storeOptions contains the options of Glance's stores, by type.
var storeOptions = map[string]string{
	"file":   "filesystem_store_chunk_size filesystem_store_datadir filesystem_store_datadirs filesystem_store_file_perm filesystem_store_metadata_file filesystem_thin_provisioning filesystem_store_timeout filesystem_store_thread_pool_size filesystem_store_threadpool_threshold",
	"http":   "http_proxy_information https_ca_certificates_file https_insecure",
	"rbd":    "rados_connect_timeout rbd_store_ceph_conf rbd_store_chunk_size rbd_store_pool rbd_store_user rbd_thin_provisioning rbd_store_replication rbd_store_crush_rule",
	"s3":     "s3_store_access_key s3_store_bucket s3_store_bucket_url_format s3_store_cacert s3_store_create_bucket_on_put s3_store_enable_data_integrity_protection s3_store_host s3_store_large_object_chunk_size s3_store_large_object_size s3_store_region_name s3_store_request_checksum_calculation s3_store_response_checksum_validation s3_store_secret_key s3_store_thread_pools",
	"swift":  "default_swift_reference swift_buffer_on_upload swift_store_admin_tenants swift_store_application_credential_id swift_store_application_credential_secret swift_store_auth_address swift_store_auth_insecure swift_store_auth_version swift_store_cacert swift_store_config_file swift_store_container swift_store_create_container_on_put swift_store_endpoint swift_store_endpoint_type swift_store_expire_soon_interval swift_store_key swift_store_large_object_chunk_size swift_store_large_object_size swift_store_multi_tenant swift_store_multiple_containers_seed swift_store_project_id swift_store_project_name swift_store_region swift_store_retry_get_count swift_store_service_type swift_store_ssl_compression swift_store_use_trusts swift_store_user swift_upload_buffer_dir",
	"cinder": "cinder_api_insecure cinder_attachment_retry_attempts cinder_ca_certificates_file cinder_catalog_info cinder_do_extend_attached cinder_endpoint_template cinder_enforce_multipath cinder_http_retries cinder_mount_point_base cinder_os_region_name os_region_name cinder_state_transition_timeout cinder_store_application_credential_id cinder_store_application_credential_secret cinder_store_auth_address cinder_store_password cinder_store_project_domain_name cinder_store_project_name cinder_store_user_domain_name cinder_store_user_name cinder_use_multipath cinder_volume_type rootwrap_config",
	"vmware": "vmware_api_insecure vmware_api_retry_count vmware_ca_file vmware_datastores vmware_insecure vmware_server_host vmware_server_password vmware_server_username vmware_store_image_dir vmware_task_poll_interval",
	"":       "store_description weight stores default_store default_backend",
}

// reportIgnored reports all settings that the conversion has not read.
func (c *converter) reportIgnored() {
	c.reportDifferences(differences)
	for _, v := range c.Unread() {
		c.Report.add(classify(v.Name))
	}
}

// classify returns the kind and the text for a setting without an equivalent key.
func classify(n osloconfig.Name) (Kind, osloconfig.Name, string) {
	for _, i := range ignored {
		if n.Section == i.section && (i.options == "*" || slices.Contains(strings.Fields(i.options), n.Option)) {
			return NoEffect, n, i.reason
		}
	}
	for _, r := range rejected {
		if n.Section == r.section && slices.Contains(strings.Fields(r.options), n.Option) {
			return Action, n, r.action
		}
	}
	switch {
	case strings.HasPrefix(n.Section, "cors."):
		return Action, n, "all web pages in cors.allowed_origin have the same options: add the addresses there"
	case isStoreOption(n.Option):
		return NoEffect, n, otherStore
	case isLoginOption(n.Option) && n.Section == "oslo_limit":
		return NoEffect, n, ownLimits
	case isLoginOption(n.Option) && n.Section == authtoken:
		return NoEffect, n, "auth_type or paste_deploy.flavor selects another kind of login"
	case strings.HasPrefix(n.Section, "filter:") || strings.HasPrefix(n.Section, "pipeline:") || strings.HasPrefix(n.Section, "app:") || strings.HasPrefix(n.Section, "composite:"):
		return NoEffect, n, "it belongs to the paste file"
	}
	return Action, n, "neither Glance nor Glimpse knows this setting: check its name"
}

func isStoreOption(option string) bool {
	for _, options := range storeOptions {
		if slices.Contains(strings.Fields(options), option) {
			return true
		}
	}
	return false
}

// parseNames parses former names of the form section/option.
func parseNames(text string) (names []osloconfig.Name) {
	for name := range strings.FieldsSeq(text) {
		section, option, _ := strings.Cut(name, "/")
		names = append(names, osloconfig.Name{Section: section, Option: option})
	}
	return names
}

// otherLogins matches the options of those plugins of keystoneauth that Glimpse has no keys for.
var otherLogins = regexp.MustCompile(`^(oauth2_\w+|access_token\w*|client_(id|secret)|identity_provider\w*|` +
	`protocol|discovery_endpoint|openid_scope|auth_methods|passcode|endpoint)$`)

func isLoginOption(option string) bool {
	return slices.Contains(loginOptions, option) || otherLogins.MatchString(option)
}

// loginOptions contains the options of the section keystone_authtoken that depend on auth_type.
var loginOptions = strings.Fields("auth_type auth_plugin auth_section auth_url username user-name user_name user_id password project_name tenant-name tenant_name project_id tenant-id tenant_id user_domain_id user_domain_name project_domain_id project_domain_name default_domain_id default_domain_name domain_id domain_name trust_id system_scope application_credential_id application_credential_name application_credential_secret token interface www_authenticate_uri auth_uri region_name cafile certfile keyfile insecure token_cache_time service_token_roles service_token_roles_required")
