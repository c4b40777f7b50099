package adopt

import (
	"cmp"
	"slices"

	"glimpse/registry/base/osloconfig"
)

// difference is a setting without a key, of which only some values have no effect.
type difference struct {
	section, option string
	isHarmless      func(*converter, osloconfig.Value) bool
	kind            Kind
	text            string
}

var differences = []difference{
	{
		"DEFAULT", "allow_additional_image_properties", isFlag(true), Action,
		"Glimpse accepts properties that the schema lacks: restrict them with auth.property_protection_file",
	},
	{"DEFAULT", "owner_is_tenant", isFlag(true), Action, "images belong to projects in Glimpse: replace owners that are ids of users"},
	{"DEFAULT", "do_secure_hash", isFlag(true), Check, "Glimpse has no such switch. services.hash-queue limits its reads for hashes"},
	{"DEFAULT", "publish_errors", isFlag(false), Check, "Glimpse does not send the errors in its log as notifications"},
	{authtoken, "service_type", isOneOf("image"), Check, "Glimpse applies the access rules of application credentials for the type image"},
	{authtoken, "enforce_token_bind", isOneOf("disabled", "permissive"), Check, "Glimpse does not check the binding of tokens"},
	{"healthcheck", "path", isOneOf("/healthcheck"), Check, "Glimpse serves /healthcheck: use this path in the load balancer"},
	{"healthcheck", "allowed_source_ranges", isOneOf(), Check, openHealthcheck},
	{"healthcheck", "ignore_proxied_requests", isFlag(false), Check, openHealthcheck},
	{"taskflow_executor", "conversion_format", isOneOf(), Check, "Glimpse converts images only with image_conversion in import.plugins"},
	{"key_manager", "backend", isBarbican, Check, otherKeyManager},
	{"key_manager", "api_class", isBarbican, Check, otherKeyManager}, // the former name of backend
	{"profiler", "enabled", isFlag(false), Check, "Glimpse does not support OSProfiler: see tracing in glimpse.example.yaml"},
	{
		"barbican", "barbican_region_name", unlessSet(barbicanEndpoint, isOwnRegion), Check,
		"Glimpse uses the Barbican in auth.keystone.region_name, unless you set signatures.barbican_endpoint",
	},
	{
		"barbican", "barbican_endpoint_type", unlessSet(barbicanEndpoint, isOwnInterface), Check,
		"Glimpse uses the Barbican with auth.keystone.interface, unless you set signatures.barbican_endpoint",
	},
	{"barbican", "send_service_user_token", isFlag(false), Check, "Glimpse sends only the token of the user: Barbican must accept this token alone"},
	{
		"oslo_limit", "endpoint_service_type", unlessSet(limitEndpoint, isOneOf("image")), Check,
		"Glimpse uses the limits of the Image service, unless you set auth.keystone.limit_endpoint_id",
	},
	{
		"oslo_limit", "endpoint_region_name", unlessSet(limitEndpoint, isOwnRegion), Check,
		"Glimpse uses the limits in auth.keystone.region_name, unless you set auth.keystone.limit_endpoint_id",
	},
}

// rabbitDifferences matter only if Glance sends notifications.
var rabbitDifferences = []difference{
	{
		rabbit, "rabbit_login_method", isOneOf("PLAIN", "AMQPLAIN"), Action,
		"Glimpse logs in to RabbitMQ with a password: add a user and a password to notifications.transport_url",
	},
	{
		rabbit, "ssl_enforce_hostname_verification", isFlag(true), Check,
		"with TLS, the certificate of each broker must contain its host in notifications.transport_url",
	},
}

const (
	openHealthcheck = "Glimpse answers /healthcheck for every client: restrict this path in the load balancer"
	otherKeyManager = "Glimpse reads certificates only from Barbican or from a folder: if users sign images, set signatures.certificates"
)

// The keys that replace a search in Keystone's catalog.
const (
	barbicanEndpoint = "signatures.barbican_endpoint"
	limitEndpoint    = "auth.keystone.limit_endpoint_id"
)

var isBarbican = isOneOf("barbican", "castellan.key_manager.barbican_key_manager.BarbicanKeyManager")

// unlessSet makes all values harmless if the conversion has set a key.
func unlessSet(key string, isHarmless func(*converter, osloconfig.Value) bool) func(*converter, osloconfig.Value) bool {
	return func(c *converter, v osloconfig.Value) bool {
		_, isSet := c.document.converted(key)
		return isSet || isHarmless(c, v)
	}
}

func isOwnInterface(c *converter, v osloconfig.Value) bool {
	own, _ := c.document.converted("auth.keystone.interface")
	return cmp.Or(own, "internal") == v.Text
}

func isFlag(want bool) func(*converter, osloconfig.Value) bool {
	return func(_ *converter, v osloconfig.Value) bool {
		is, err := v.Bool()
		return err == nil && is == want
	}
}

func isOneOf(values ...string) func(*converter, osloconfig.Value) bool {
	return func(_ *converter, v osloconfig.Value) bool { return slices.Contains(values, v.Text) }
}

func isOwnRegion(c *converter, v osloconfig.Value) bool {
	region, ok := c.document.converted("auth.keystone.region_name")
	return ok && region == v.Text
}

// reportDifferences reports the settings of a table that the files contain.
func (c *converter) reportDifferences(table []difference) {
	for _, d := range table {
		switch v, ok := c.Get(d.section, d.option); {
		case !ok:
		case v.Text == "" || d.isHarmless(c, v):
			c.Report.add(classify(v.Name))
		default:
			c.Report.add(d.kind, v.Name, d.text)
		}
	}
}
