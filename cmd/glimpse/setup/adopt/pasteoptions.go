package adopt

import (
	"maps"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// validationOptions contains the options of loginOptions that auth_section does not move to another section.
var validationOptions = strings.Fields(`auth_section interface www_authenticate_uri auth_uri region_name cafile certfile keyfile
	insecure token_cache_time service_token_roles service_token_roles_required`)

// reportAuthtoken reports the options that the paste file gives to keystonemiddleware. They win over [keystone_authtoken].
func (c *converter) reportAuthtoken(p pastePart) {
	// The filter also gets the global options, of which most are meant for other parts.
	inherited, all := strings.Fields("oslo_config_project service_type enforce_token_bind"), p.global.with(p.local)
	for _, option := range slices.Sorted(maps.Keys(all)) {
		v := all[option]
		_, isOwn := p.local[option]
		isMeant := isOwn || v.Name.Section == p.at.Section ||
			isLoginOption(option) || slices.Contains(inherited, option)
		// Glance's own paste file has delay_auth_decision. The next filter refuses requests without a valid token.
		if !isMeant || option == "delay_auth_decision" {
			continue
		}
		name := osloconfig.Name{Section: p.at.Section, Option: option}
		kind, _, reason := classify(osloconfig.Name{Section: authtoken, Option: option})
		switch {
		case c.reportPasteDifference(authtoken, osloconfig.Value{Name: name, Text: v.Text}):
		case option == "oslo_config_project":
			c.Report.add(Action, name,
				"Glance takes [keystone_authtoken] from another file: check all keys in auth.keystone")
		case isLoginOption(option) && c.isConverted(option, v.Text):
			c.Report.add(NoEffect, name, "Glance's configuration has the same value")
		case isLoginOption(option):
			c.Report.add(Action, name, "Glance prefers the value in "+v.File+", which the new configuration lacks: "+
				"move the setting to [keystone_authtoken], and run the command again")
		case kind == NoEffect:
			c.Report.add(NoEffect, name, reason)
		default:
			c.Report.add(Check, name, "the new configuration lacks this setting of "+v.File+": check auth.keystone")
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

// convertPasteOptions converts or reports the options that the paste file gives to the health check and to CORS.
func (c *converter) convertPasteOptions(p pastePart) {
	all := p.global.with(p.local)
	for _, option := range []string{"allowed_source_ranges", "ignore_proxied_requests"} {
		v := all[option]
		v.Name.Option = option // without "set" or "get"
		c.reportPasteDifference("healthcheck", v)
	}
	if v := all["disable_by_file_path"]; v.Text != "" {
		c.document.set("api.disable_by_file_path", v.Text, v.Name.String()+" in "+v.File)
	}
	if v := all["allowed_origin"]; v.Text != "" {
		c.Report.add(Check, v.Name, "the new configuration lacks this setting of "+v.File+": check cors.allowed_origin")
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
