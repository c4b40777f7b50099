package adopt

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/osloconfig"
	"glimpse/registry/configparser"
)

// filters begin the names of the factories in Glance's pipeline that Glimpse has, or does not need.
var filters = []string{
	"oslo_middleware", "glance.api.middleware", "osprofiler.web", "keystonemiddleware.auth_token", "glance.api:", "oslo.middleware",
}

// lackedFilters matches the filters of oslo.middleware that Glimpse lacks. Glance's own paste file has none of them.
var lackedFilters = regexp.MustCompile(`RequestBodySizeLimiter|BasicAuthMiddleware|SSLMiddleware`)

// convertPipeline converts the selection of middleware, which decides about authentication.
func (c *converter) convertPipeline() {
	flavor, _ := c.get("paste_deploy", "flavor")
	flavor.Name = osloconfig.Name{Section: "paste_deploy", Option: "flavor"}
	mode := c.readPipeline(flavor)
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

// readPipeline returns the value of auth.mode for a flavor. It reports middleware that Glimpse lacks.
func (c *converter) readPipeline(flavor osloconfig.Value) string {
	guess := "none"
	switch {
	case strings.Contains(flavor.Text, "keystone"):
		guess = "keystone"
	case strings.Contains(flavor.Text, "trusted-auth"):
		guess = "trusted-headers"
	}
	files := c.Files()
	last := files[len(files)-1]
	name := cmp.Or(c.text("paste_deploy", "config_file"), strings.TrimSuffix(filepath.Base(last), ".conf")+"-paste.ini")
	path, err := c.FindFile(name)
	if err != nil {
		path, err = c.FindFile("glance-api-paste.ini")
	}
	if err != nil {
		return guess // the flavors that Glance ships
	}
	var paste *configparser.File
	text, err := os.ReadFile(path)
	if err == nil {
		paste, err = configparser.Parse(string(text), map[string]string{"here": filepath.Dir(path), "__file__": path})
	}
	if err != nil {
		c.Report.add(Action, osloconfig.Name{Section: "paste_deploy", Option: "config_file"}, fmt.Sprintf("%s: %v: check auth.mode", path, err))
		return guess
	}
	w := walk{converter: c, paste: paste, file: filepath.Base(path), flavor: cmp.Or(flavor.Text, "default"), mode: "trusted-headers", seen: map[string]bool{}}
	name = "glance-api"
	if flavor.Text != "" {
		name += "-" + flavor.Text
	}
	if !w.visit(name) {
		c.Report.add(Action, flavor.Name, "the paste file has no such pipeline: check auth.mode")
		return guess
	}
	return w.mode
}

// walk visits the parts of a paste file through which the requests of one flavor pass.
type walk struct {
	*converter
	paste        *configparser.File
	file, flavor string
	mode         string // auth.mode
	seen         map[string]bool
}

// visit examines a part with all parts behind it. It returns false if the file has no such part.
func (w *walk) visit(name string) (found bool) {
	if w.seen[name] {
		return true
	}
	w.seen[name] = true
	for _, kind := range []string{"pipeline", "composite", "app", "application", "filter"} {
		section := w.paste.Section(kind + ":" + name)
		if section == nil {
			continue
		}
		found = true
		w.examine(section)
		next := w.value(section, "pipeline")
		for _, key := range section.Names() {
			// A composite selects by the path of the URL or, since Glance 2024.1, by the flavor.
			if strings.HasPrefix(key, "/") || kind == "composite" && key == strings.ToLower(w.flavor) {
				next += " " + w.value(section, key)
			}
		}
		for _, name := range strings.Fields(next) {
			w.visit(name)
		}
	}
	return found
}

func (w *walk) value(section *configparser.Section, key string) string {
	v, _, err := section.Get(key)
	if err != nil {
		w.Report.add(Action, osloconfig.Name{Section: section.Name, Option: key}, fmt.Sprintf("%s: %v", w.file, err))
	}
	return v
}

func (w *walk) examine(section *configparser.Section) {
	switch factory := w.value(section, "paste.filter_factory"); {
	case factory == "":
	case strings.Contains(factory, "auth_token"):
		w.mode = "keystone"
		w.reportAuthtoken(section)
	case strings.Contains(factory, "UnauthenticatedContextMiddleware"):
		w.mode = "none"
	case strings.Contains(factory, "keystonemiddleware.audit"):
		w.Report.add(Check, osloconfig.Name{Section: section.Name, Option: "paste.filter_factory"}, "Glance writes audit events for each request. If you need them, set notifications.audit.driver")
	case lackedFilters.MatchString(factory),
		!slices.ContainsFunc(filters, func(known string) bool { return strings.HasPrefix(factory, known) }):
		w.Report.add(Action, osloconfig.Name{Section: section.Name, Option: "paste.filter_factory"}, "Glimpse runs no middleware in Python: let a proxy in front do this work")
	}
	w.reportHealthcheck(section)
	if path := w.value(section, "disable_by_file_path"); path != "" {
		w.document.set("api.disable_by_file_path", path, "["+section.Name+"] disable_by_file_path in "+w.file)
	}
}
