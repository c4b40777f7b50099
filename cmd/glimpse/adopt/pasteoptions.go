package adopt

import (
	"slices"
	"strings"

	"glimpse/cmd/glimpse/osloconfig"
	"glimpse/registry/configparser"
)

// validationOptions contains the options of loginOptions that auth_section does not move to another section.
var validationOptions = strings.Fields(`auth_section interface www_authenticate_uri auth_uri region_name cafile certfile keyfile
	insecure token_cache_time service_token_roles service_token_roles_required`)

// reportAuthtoken reports the options that the paste file gives to keystonemiddleware. They win over [keystone_authtoken].
func (w *walk) reportAuthtoken(section *configparser.Section) {
	// The filter also gets the section DEFAULT of the paste file.
	inherited := strings.Fields("oslo_config_project service_type enforce_token_bind")
	for _, key := range slices.Concat(section.Names(), loginOptions, inherited) {
		text, ok, err := section.Get(key)
		option := strings.TrimPrefix(key, "set ")
		// Glance's own paste file has delay_auth_decision. The next filter refuses requests without a valid token.
		if !ok || option == "paste.filter_factory" || option == "delay_auth_decision" {
			continue
		}
		name := osloconfig.Name{Section: section.Name, Option: option}
		kind, _, reason := classify(osloconfig.Name{Section: authtoken, Option: option})
		switch {
		case w.reportPasteDifference(authtoken, osloconfig.Value{Name: name, Text: text}):
		case option == "oslo_config_project":
			w.Report.add(Action, name, "Glance takes [keystone_authtoken] from another file: check all keys in auth.keystone")
		case isLoginOption(option) && err == nil && w.isConverted(option, text):
			w.Report.add(NoEffect, name, "Glance's configuration has the same value")
		case isLoginOption(option):
			w.Report.add(Action, name, "Glance prefers the value in "+w.file+", which the new configuration lacks: "+
				"move the setting to [keystone_authtoken], and run the command again")
		case kind == NoEffect:
			w.Report.add(NoEffect, name, reason)
		default:
			w.Report.add(Check, name, "the new configuration lacks this setting of "+w.file+": check auth.keystone")
		}
	}
}

// isConverted reports whether the conversion finds the same value for an option of keystonemiddleware.
func (c *converter) isConverted(option, text string) bool {
	section := authtoken
	if other := c.text(authtoken, "auth_section"); other != "" && !slices.Contains(validationOptions, option) {
		section = other
	}
	v, ok := c.Get(section, option)
	return ok && v.Text == text
}

// reportHealthcheck reports the restrictions that the paste file gives to the health check.
func (w *walk) reportHealthcheck(section *configparser.Section) {
	for _, option := range []string{"allowed_source_ranges", "ignore_proxied_requests"} {
		name := osloconfig.Name{Section: section.Name, Option: option}
		w.reportPasteDifference("healthcheck", osloconfig.Value{Name: name, Text: w.value(section, option)})
	}
}

// reportPasteDifference reports a value of the paste file if it would be a difference in a section of Glance's configuration.
func (c *converter) reportPasteDifference(section string, v osloconfig.Value) (reported bool) {
	for _, d := range differences {
		if d.section == section && d.option == v.Name.Option && v.Text != "" && !d.isHarmless(c, v) {
			c.Report.add(d.kind, v.Name, d.text)
			return true
		}
	}
	return false
}
