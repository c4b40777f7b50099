package adopt

import (
	"net"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// convertLog converts the settings that have an effect on Glimpse's log.
func (c *converter) convertLog() {
	if is, given, v := c.flag("DEFAULT", "debug"); given {
		c.set("log.level", map[bool]string{true: "debug", false: "info"}[is], v)
	}
	if is, given, v := c.flag("DEFAULT", "use_json"); given {
		c.set("log.format", map[bool]string{true: "json", false: "text"}[is], v)
	}
}

// tlsPort is the port of the listener without TLS, on loopback, if Glance serves only TLS.
const tlsPort = "9295"

func (c *converter) convertListeners() {
	host, port, comment := "0.0.0.0", "9292", "Glance's default. If uwsgi or Apache runs your Glance, its configuration has the address"
	hostSetting, hasHost := c.get("DEFAULT", "bind_host")
	portSetting, hasPort := c.get("DEFAULT", "bind_port")
	switch {
	case hasHost && hasPort:
		host, port, comment = hostSetting.Text, portSetting.Text, c.comment(hostSetting, portSetting)
	case hasHost:
		host, comment = hostSetting.Text, c.comment(hostSetting)
	case hasPort:
		port, comment = portSetting.Text, c.comment(portSetting)
	}
	c.port = port
	address := net.JoinHostPort(strings.Trim(host, "[]"), port)
	cert, hasCert := c.get("DEFAULT", "cert_file", osloconfig.Name{Section: "ssl", Option: "cert_file"})
	key, hasKey := c.get("DEFAULT", "key_file", osloconfig.Name{Section: "ssl", Option: "key_file"})
	ca, hasCA := c.get("DEFAULT", "ca_file", osloconfig.Name{Section: "ssl", Option: "ca_file"})
	if !hasCert || !hasKey {
		c.document.set("listen.api", address, comment)
		return
	}
	c.document.set("listen.api", net.JoinHostPort("127.0.0.1", tlsPort), "Glance serves only TLS")
	c.document.set("listen.tls.address", address, comment)
	c.setPath("listen.tls.cert", cert, false)
	c.setPath("listen.tls.key", key, false)
	if hasCA {
		c.setPath("listen.tls.client_ca", ca, false)
	}
}

// convertPolicy converts the names of the policy files, which Glimpse reads in place.
func (c *converter) convertPolicy() {
	file, given := c.get("oslo_policy", "policy_file", osloconfig.Name{Section: "DEFAULT", Option: "policy_file"})
	if !given {
		file = osloconfig.Value{Name: osloconfig.Name{Section: "oslo_policy", Option: "policy_file"}, Text: "policy.yaml"}
		//mutate:false TestFormerPolicyFileCountsWithoutASetting
		if _, err := c.FindFile(file.Text); err != nil {
			file.Text = "policy.json" // as in oslo.policy
		}
	}
	if path, err := c.FindFile(file.Text); err == nil {
		c.addPolicy("auth.policy_file", path, given, file)
		c.Paths = append(c.Paths, Path{"auth.policy_file", path, false})
	} else if given && (file.Text == "policy.yaml" || file.Text == "policy.json") {
		c.Report.add(NoEffect, file.Name, "the file does not exist")
	} else if given {
		c.Report.add(Check, file.Name, "the file does not exist on this machine, and Glance then uses its default rules. If it exists elsewhere, copy it to the folder of the new configuration as policy.yaml")
	}
	dirs := c.GetAll("oslo_policy", "policy_dirs", osloconfig.Name{Section: "DEFAULT", Option: "policy_dirs"})
	given = len(dirs) > 0
	if !given {
		dirs = []osloconfig.Value{{Name: osloconfig.Name{Section: "oslo_policy", Option: "policy_dirs"}, Text: "policy.d"}}
	}
	var found []string
	for _, v := range dirs {
		if path, err := c.FindFile(v.Text); err == nil {
			found = append(found, path)
			c.Paths = append(c.Paths, Path{"auth.policy_dirs", path, false})
		}
	}
	if len(found) > 0 {
		c.addPolicy("auth.policy_dirs", found, given, dirs[0])
	} else if given {
		c.Report.add(NoEffect, dirs[0].Name, "the folder does not exist")
	}
	is, given, v := c.flag("oslo_policy", "enforce_new_defaults")
	if given {
		c.ignore("DEFAULT", "enforce_secure_rbac", "enforce_new_defaults has the same meaning")
	} else {
		is, given, v = c.flag("DEFAULT", "enforce_secure_rbac")
	}
	if c.releaseDecides = !given; given {
		c.set("auth.enforce_new_defaults", is, v)
	}
}

// addPolicy adds a key for policy files. Without a setting, Glance finds them under their default names.
func (c *converter) addPolicy(key string, value any, given bool, from osloconfig.Value) {
	if given {
		c.set(key, value, from)
		return
	}
	c.document.set(key, value, "the default of "+from.Name.String())
}

// convertCORS converts the addresses of web pages. The other settings of the section have the same names.
func (c *converter) convertCORS() {
	v, ok := c.get("cors", "allowed_origin")
	if !ok {
		return
	}
	var origins []string
	for _, origin := range v.List() {
		scheme, rest, ok := strings.Cut(origin, "://")
		host, path, _ := strings.Cut(rest, "/")
		switch {
		case origin == "*":
			origins = append(origins, origin)
		case !ok || host == "":
			c.Report.add(Action, v.Name, "an address has not the form https://horizon.example.org: correct it in cors.allowed_origin")
		default:
			if path != "" || strings.HasSuffix(origin, "/") {
				c.Report.add(Check, v.Name, "an address contains a path or a slash at the end, so that Glance never accepts it. The new configuration contains it without them")
			}
			origins = append(origins, scheme+"://"+host)
		}
	}
	if len(origins) > 0 {
		c.set("cors.allowed_origin", origins, v)
	}
}
