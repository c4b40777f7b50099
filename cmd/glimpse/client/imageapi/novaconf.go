package imageapi

import (
	"cmp"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// novaConf reads the login and the Image API in Nova's configuration, with the options of keystoneauth.
type novaConf struct {
	*osloconfig.Settings
	// section has the TLS settings of the service user, and authSection its credentials.
	section, authSection string
}

func readNovaConf(file string) (novaConf, error) {
	s, err := osloconfig.Read(osloconfig.FindFiles(file))
	if err != nil {
		return novaConf{}, Wrap(Usage, err, "read Nova's login (or set --os-cloud or the OS_* variables)")
	}
	c := novaConf{Settings: s}
	for _, c.section = range []string{"service_user", "keystone_authtoken"} {
		for _, c.authSection = range []string{c.text(c.section, "auth_section"), c.section} {
			if c.text(c.authSection, "auth_url") != "" {
				return c, nil
			}
		}
	}
	return c, nil
}

func (c novaConf) text(section, option string, fallback ...osloconfig.Name) string {
	v, _ := c.Get(section, option, fallback...)
	return v.Text
}

// login returns the service user. Variables add the values that the files lack.
func (c novaConf) login() settings {
	auth := settings{}
	for _, v := range c.Section(strings.ToLower(c.authSection)) {
		auth[v.Name.Option] = v.Text
	}
	auth = auth.with()
	kind := auth.text("auth_type", "auth_plugin")
	auth = auth.credentials()
	if slices.Contains(loginKinds, kind) || slices.Contains(fixedKinds, kind) && auth.text("password") == "" {
		auth["auth_type"] = kind
	}
	return environment().with(auth, c.tls(c.section))
}

// tls returns the TLS options of a section under the keys of a cloud.
func (c novaConf) tls(section string) settings {
	s := settings{}
	for _, o := range []struct{ key, option, formerSection, fallback string }{
		{"cacert", "cafile", "ssl", "ca_file"},
		{"cert", "certfile", "ssl", "cert_file"},
		{"key", "keyfile", "ssl", "key_file"},
		{"insecure", "insecure", "glance", "api_insecure"},
	} {
		if s[o.key] = c.text(section, o.option); section == "glance" {
			s[o.key] = c.text(section, o.option, osloconfig.Name{Section: o.formerSection, Option: o.fallback})
		}
	}
	return s
}

// interfaces returns valid_interfaces. ok is false if the option is not set.
func (c novaConf) interfaces() (names []string, ok bool) {
	v, ok := c.Get("glance", "valid_interfaces")
	return v.List(), ok
}

func (c novaConf) apiServers() []string {
	v, _ := c.Get("glance", "api_servers")
	return v.List()
}

// routes returns the ways in which Nova reaches the Image API: one for each of its api_servers, or else a single one.
func (c novaConf) routes(l Login) (all []access) {
	variables := environment()
	interfaces, ok := c.interfaces()
	if !ok {
		interfaces = []string{cmp.Or(variables.text("interface", "endpoint_type"), "internal,public")}
	}
	s := variables.with(c.tls("glance"), settings{
		"image_service_type": c.text("glance", "service_type"), "image_service_name": c.text("glance", "service_name"),
		"region_name": c.text("glance", "region_name"), "interface": strings.Join(interfaces, ","),
	}, l.selection())
	endpoints := c.apiServers()
	if len(endpoints) == 0 {
		endpoints = []string{cmp.Or(c.text("glance", "endpoint_override"), l.withVariables().Endpoint)}
	}
	for _, endpoint := range endpoints {
		a := s.access(nil)
		a.endpoint = endpoint
		all = append(all, a)
	}
	return all
}

// fallbackRoute returns a simpler way than that of Nova, which also uses the OS_* variables. It may be the only one
// that works from this process.
func (c novaConf) fallbackRoute(l Login) access {
	s := settings{"cacert": c.text(c.section, "cafile"), "region_name": c.text("glance", "region_name")}
	if interfaces, _ := c.interfaces(); len(interfaces) > 0 {
		if s["interface"] = strings.TrimSuffix(interfaces[0], "URL"); s["interface"] != "internal" && s["interface"] != "admin" {
			s["interface"] = "public"
		}
	}
	a := environment().with(s, l.selection()).access(nil)
	a.endpoint = cmp.Or(c.text("glance", "endpoint_override"), append(c.apiServers(), "")[0], l.withVariables().Endpoint)
	return a
}

// keystoneTrusts returns the TLS settings to try for Keystone. Nova gets the token of its service user with those of
// [glance], so operators need none in [service_user]. A password goes to an unchecked server only if Nova sends it there.
func (c novaConf) keystoneTrusts(own, glance, fallback trust) []trust {
	v, _ := c.Get("service_user", "send_service_user_token")
	sends, _ := v.Bool() // Nova does not start with an invalid value
	//mutate:false TestNovaLoginChecksKeystoneUnlessNovaDoesNot
	if glance.insecure && (!sends || c.section != "service_user" || own.ca != "") {
		return slices.Compact([]trust{own, fallback})
	}
	return slices.Compact([]trust{own, fallback, glance})
}

// ignoredSessionOptions are the options of keystoneauth's sessions and adapters that Glimpse has no equivalent for.
var ignoredSessionOptions = strings.Fields(`timeout tls_ciphers tls_min_version connect_retries connect_retry_delay
	status_code_retries status_code_retry_delay retriable_status_codes`)

func (c novaConf) unsupportedOptions() (names []string) {
	kind := c.text(c.authSection, "auth_type", osloconfig.Name{Section: c.authSection, Option: "auth_plugin"})
	if !slices.Contains(loginKinds, kind) && !slices.Contains(fixedKinds, kind) {
		names = append(names, "["+c.authSection+"] auth_type "+kind)
	}
	for _, section := range []string{c.section, "glance"} {
		for _, option := range ignoredSessionOptions {
			if v, _ := c.Get(section, option); v.Text != "" {
				names = append(names, v.Name.String())
			}
		}
	}
	return names
}
