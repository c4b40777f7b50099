package adopt

import (
	"cmp"
	"errors"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// The factories whose work is known. Any other factory may check the users.
var (
	// Glimpse has these parts, or does not need them.
	coveredFactory = regexp.MustCompile(`^(glance\.api:(root_app|pipeline)_factory$|paste\.urlmap:` +
		`|glance\.api\.(versions|v\d\.router|middleware\.(cache|cache_manage|gzip|version_negotiation)):` +
		`|oslo[._]middleware\.(catch_errors|correlation_id|cors|debug|healthcheck|http_proxy_to_wsgi|request_id):` +
		`|oslo[._]middleware:(CatchErrors|CorrelationId|CORS|Debug|Healthcheck|HTTPProxyToWSGI|RequestId)\b` +
		`|osprofiler\.(web|osprofiler):)`)
	// Glimpse lacks these filters, but they check no users.
	lackedFactory = regexp.MustCompile(
		`^oslo[._]middleware(\.(sizelimit|ssl|stats|tracing):|:(RequestBodySizeLimiter|(SSL|Tracing)Middleware)\b)`)
	oauthFactory = regexp.MustCompile(`^keystonemiddleware\.\w*oauth2\w*:`)
)

// shippedFlavors has auth.mode for the flavors in Glance's own paste files.
var shippedFlavors = map[string]string{
	"": "none", "caching": "none", "cachemanagement": "none",
	"keystone": "keystone", "keystone+caching": "keystone", "keystone+cachemanagement": "keystone",
	"trusted-auth": "trusted-headers", "trusted-auth+cachemanagement": "trusted-headers",
}

const noMiddleware = "Glimpse runs no middleware in Python: let a proxy in front do this work"

// convertPipeline converts the selection of middleware, which decides about authentication.
func (c *converter) convertPipeline() {
	flavor, _ := c.get("paste_deploy", "flavor")
	flavor.Name = osloconfig.Name{Section: "paste_deploy", Option: "flavor"}
	mode := c.readPipeline(flavor)
	if mode == "" {
		c.Report.add(Action, flavor.Name, "Glimpse does not know how this Glance authenticates its users, "+
			"and therefore requires tokens of Keystone: check auth.mode")
		mode = "keystone"
	}
	hasLogin := c.text("keystone_authtoken", "auth_url") != "" || c.text("keystone_authtoken", "auth_section") != ""
	comment := flavor.Name.String()
	if mode == "none" && hasLogin {
		c.Report.add(Action, flavor.Name, "this Glance authenticates nobody, although it has a login for Keystone. Glimpse uses Keystone. If every client should be an admin, set auth.mode: none")
		mode, comment = "keystone", "[keystone_authtoken]"
	}
	c.document.set("auth.mode", mode, comment)
	switch mode {
	case "keystone":
		c.convertKeystone()
	case "trusted-headers":
		c.Report.add(Action, flavor.Name, "a proxy authenticates the users: enter its network in auth.trusted_headers.from")
	case "none":
		c.Report.add(Action, flavor.Name, "every client is an admin. Glimpse therefore accepts connections only from this machine, unless you change auth.mode, or set auth.force: true and listen.api")
		c.document.set("listen.api", net.JoinHostPort("127.0.0.1", c.port), "because of auth.mode")
	}
	if is, given, v := c.flag("DEFAULT", "allow_anonymous_access"); is {
		c.Report.add(Action, v.Name, "Glimpse answers requests without a token with 401: give these clients a user")
	} else if given {
		c.Report.add(NoEffect, v.Name, noNeed)
	}
}

// findPasteFile returns "" if there is none. isOther means that Glance's settings name another file.
func (c *converter) findPasteFile() (path string, isOther bool) {
	names := []string{"glance-api-paste.ini"}
	for _, file := range c.Files() {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".conf")+"-paste.ini")
	}
	given := c.text("paste_deploy", "config_file")
	if given != "" {
		names = append(names, given)
	}
	for _, name := range slices.Backward(names) {
		if path, err := c.FindFile(name); err == nil {
			return path, given != "" && name != given
		}
	}
	return "", given != ""
}

// readPipeline returns auth.mode for a flavor, or "" if the mode is unknown. It reports middleware that Glimpse lacks.
func (c *converter) readPipeline(flavor osloconfig.Value) string {
	const missing = "this machine lacks the paste file, so this report can't name its filters: " +
		"copy the file here, and run the command again"
	setting := osloconfig.Name{Section: "paste_deploy", Option: "config_file"}
	path, isOther := c.findPasteFile()
	if isOther {
		c.Report.add(Action, setting, missing)
	} else if path == "" {
		c.Report.add(Check, setting, missing)
		return shippedFlavors[flavor.Text]
	}
	l := pasteLoader{flavor: cmp.Or(flavor.Text, "default")}
	if path != "" {
		name := strings.TrimSuffix("glance-api-"+flavor.Text, "-")
		l.loadFile(reference{at: flavor.Name}, path, name)
	}
	has := map[partRole]bool{mayCheckUsers: isOther}
	for _, p := range l.parts {
		has[c.convertPart(p)] = true
	}
	switch {
	case has[checksTokens]:
		if has[admitsAll] {
			c.Report.add(Action, flavor.Name, "a filter of this Glance makes every client an admin. "+
				"Glimpse takes the roles from Keystone: check auth.mode")
		}
		return "keystone"
	//mutate:false TestUnknownAuthenticationNeverBecomesWeaker
	case has[mayCheckUsers]:
	case has[trustsHeaders]:
		return "trusted-headers"
	case has[admitsAll]:
		return "none"
	}
	return ""
}

// partRole is the meaning of a filter or an application for the authentication.
type partRole int

const (
	ignoresUsers partRole = iota
	admitsAll
	trustsHeaders
	mayCheckUsers
	checksTokens
)

// convertPart converts the options of a part, and reports what Glimpse lacks.
func (c *converter) convertPart(p pastePart) partRole {
	c.convertPasteOptions(p)
	switch {
	case p.err != nil:
		c.Report.add(Action, p.at, p.err.Error()+": check auth.mode, and the filters of Glance")
		if p.isFilter || !errors.Is(p.err, errNoSection) { // the filters before an application decide
			return mayCheckUsers
		}
	case p.factory == "glance.api.middleware.context:UnauthenticatedContextMiddleware.factory":
		return admitsAll
	case p.factory == "glance.api.middleware.context:ContextMiddleware.factory":
		return trustsHeaders
	case oauthFactory.MatchString(p.factory):
		c.Report.add(Action, p.at, "Glimpse lacks OAuth 2.0, and binds no token to a certificate: "+
			"let the clients send tokens of Keystone in X-Auth-Token")
		fallthrough
	case strings.HasPrefix(p.factory, "keystonemiddleware.auth_token:"):
		c.reportAuthtoken(p)
		return checksTokens
	case strings.HasPrefix(p.factory, "keystonemiddleware.audit:"):
		c.Report.add(Check, p.at,
			"Glance writes audit events for each request. If you need them, set notifications.audit.driver")
	case lackedFactory.MatchString(p.factory):
		c.Report.add(Action, p.at, noMiddleware)
	case !coveredFactory.MatchString(p.factory):
		c.Report.add(Action, p.at, noMiddleware)
		return mayCheckUsers
	}
	return ignoresUsers
}
