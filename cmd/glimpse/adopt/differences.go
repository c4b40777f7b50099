package adopt

import (
	"slices"

	"glimpse/cmd/glimpse/osloconfig"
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
	{
		"key_manager", "backend", isOneOf("barbican", "castellan.key_manager.barbican_key_manager.BarbicanKeyManager"), Check,
		"Glimpse reads certificates only from Barbican or from a folder: if users sign images, set signatures.certificates",
	},
	{"profiler", "enabled", isFlag(false), Check, "Glimpse does not support OSProfiler: see tracing in glimpse.example.yaml"},
	{
		"barbican", "barbican_region_name", isOwnRegion, Check,
		"Glimpse uses the Barbican in auth.keystone.region_name, unless you set signatures.barbican_endpoint",
	},
	{
		"oslo_limit", "endpoint_region_name", isOwnRegion, Check,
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

const openHealthcheck = "Glimpse answers /healthcheck for every client: restrict this path in the load balancer"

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
