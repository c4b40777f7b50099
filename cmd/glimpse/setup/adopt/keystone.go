package adopt

import (
	"cmp"
	"fmt"
	"strings"

	"glimpse/registry/base/osloconfig"
)

const authtoken = "keystone_authtoken"

// Former names of the login options.
var loginNames = map[string][]string{
	"username":     {"user-name", "user_name"},
	"project_name": {"tenant-name", "tenant_name"},
	"project_id":   {"tenant-id", "tenant_id"},
}

func (c *converter) convertKeystone() {
	section := cmp.Or(c.text(authtoken, "auth_section"), authtoken)
	login := func(option string) (osloconfig.Value, bool) {
		var former []osloconfig.Name
		for _, n := range loginNames[option] {
			former = append(former, osloconfig.Name{Section: section, Option: n})
		}
		return c.get(section, option, former...)
	}
	kind, _ := c.get(section, "auth_type", osloconfig.Name{Section: section, Option: "auth_plugin"})
	switch kind.Text {
	case "", "password", "v3password", "v2password":
		c.convertPassword(login)
	case "v3applicationcredential":
		c.convertApplicationCredential(login)
	default:
		c.Report.add(Action, kind.Name, "Glimpse logs in with a password or an application credential: set auth.keystone")
	}
	if v, ok := login("auth_url"); ok {
		c.set("auth.keystone.auth_url", strings.TrimSuffix(strings.TrimRight(v.Text, "/"), "/v2.0"), v)
	} else {
		c.Report.add(Action, osloconfig.Name{Section: section, Option: "auth_url"}, "it has no value: set auth.keystone.auth_url")
	}
	for _, option := range []string{"trust_id", "system_scope", "domain_id", "domain_name"} {
		if v, ok := login(option); ok {
			c.Report.add(Action, v.Name, "Glimpse logs in to a project: set auth.keystone.project_name")
		}
	}
	c.convertValidation()
	c.ignore(section, "auth_type auth_plugin", "Glimpse recognizes the kind of login by the keys in auth.keystone")
	if section != authtoken {
		c.ignore(authtoken, "auth_section", "auth.keystone contains the login of this section")
		c.ignore(authtoken, "auth_url username password project_name user_domain_id user_domain_name project_domain_id project_domain_name auth_type", "auth_section names another section")
	}
}

func (c *converter) convertPassword(login func(string) (osloconfig.Value, bool)) {
	for _, option := range []string{"username", "password", "project_name"} {
		id, hasID := login(map[string]string{"username": "user_id", "project_name": "project_id"}[option])
		switch v, ok := login(option); {
		case ok:
			c.set("auth.keystone."+option, v.Text, v)
			if hasID {
				c.Report.add(NoEffect, id.Name, "Glimpse uses the name")
			}
		case hasID:
			c.Report.add(Action, id.Name, "Glimpse needs the name instead of the id: set auth.keystone."+option)
		default:
			c.Report.add(Action, osloconfig.Name{Section: authtoken, Option: option}, "it has no value: set auth.keystone."+option)
		}
	}
	for _, of := range []string{"user_domain", "project_domain"} {
		id, hasID := login(of + "_id")
		name, hasName := login(of + "_name")
		if !hasID && !hasName {
			id, hasID = login("default_domain_id")
			name, hasName = login("default_domain_name")
		}
		switch {
		case hasID:
			c.set("auth.keystone."+of+"_id", id.Text, id)
		case hasName:
			c.set("auth.keystone."+of+"_name", name.Text, name)
		}
	}
}

func (c *converter) convertApplicationCredential(login func(string) (osloconfig.Value, bool)) {
	for _, option := range []string{"application_credential_id", "application_credential_secret"} {
		if v, ok := login(option); ok {
			c.set("auth.keystone."+option, v.Text, v)
		} else {
			c.Report.add(Action, osloconfig.Name{Section: authtoken, Option: option}, "it has no value: set auth.keystone."+option)
		}
	}
	for _, option := range []string{"application_credential_name", "username", "user_id", "user_domain_id", "user_domain_name", "project_name", "project_domain_id", "project_domain_name"} {
		if v, ok := login(option); ok {
			c.Report.add(NoEffect, v.Name, "the id of the application credential is sufficient")
		}
	}
}

func (c *converter) convertValidation() {
	if v, ok := c.get(authtoken, "interface"); ok {
		c.set("auth.keystone.interface", strings.TrimSuffix(v.Text, "URL"), v)
	}
	for _, o := range []struct {
		option  string
		convert conversion
	}{{"region_name", toText}, {"insecure", toFlag}, {"service_token_roles", toList}, {"service_token_roles_required", toFlag}} {
		if v, ok := c.get(authtoken, o.option); ok {
			c.copy("auth.keystone."+o.option, v, o.convert)
		}
	}
	if v, ok := c.get(authtoken, "www_authenticate_uri", osloconfig.Name{Section: authtoken, Option: "auth_uri"}); ok {
		c.set("auth.keystone.www_authenticate_uri", v.Text, v)
	}
	if v, ok := c.get(authtoken, "cafile"); ok {
		c.setPath("auth.keystone.cafile", v, false)
	}
	if v, ok := c.get(authtoken, "token_cache_time"); ok {
		if n, err := v.Int(); err == nil {
			c.set("auth.keystone.token_cache_time", fmt.Sprint(max(n, 0), "s"), v)
		} else {
			c.Report.add(Action, v.Name, "the value is not a number: set auth.keystone.token_cache_time")
		}
	}
	c.reportAll(Action, authtoken, "certfile keyfile", "Glimpse has no client certificate for Keystone: allow its login with a password only")
}
