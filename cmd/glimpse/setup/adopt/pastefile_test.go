package adopt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// pasteForms has the ways to put a filter before "rest". FACTORY and EGG name the filter.
// The text after --- is other.ini.
var pasteForms = map[string]string{
	"filter_factory":     withFilter + "paste.filter_factory = FACTORY",
	"filter_app_factory": withFilter + "paste.filter_app_factory = FACTORY",
	"egg":                withFilter + "use = egg:EGG",
	"call":               withFilter + "use = CALL:FACTORY",
	"other section":      withFilter + "use = base\n[filter: base ]\nuse = egg:EGG",
	"other file":         withFilter + "use = config:other.ini#f\n---[filter:f]\nuse = egg:EGG",
	"inherited default": withFilter + "use = config:%(here)s/other.ini\n[DEFAULT]\ne = EGG\n" +
		"---[filter:main]\nuse = egg:%(e)s",
	"get":                withFilter + "get use = e\nset e = egg:EGG",
	"name of an app":     withFilter + "use = egg:EGG\n[app:f]\nuse = egg:unused",
	"filter of a filter": withFilter + "use = egg:oslo.middleware#cors\nfilter-with = egg:EGG",
	"in the pipeline":    "[pipeline:glance-api]\npipeline = egg:EGG rest",
	"filter-with":        "[application:glance-api]\nuse = rest\nfilter-with = egg:EGG",
	"filter-app":         "[filter-app:glance-api]\nuse = egg:EGG\nnext = rest",
	"domain":             "[composit:glance-api]\nuse = egg:Paste#urlmap\ndomain a.example / = inner" + innerPipeline,
	"inherited composite": "[composite:glance-api]\nuse = config:other.ini\n/ = inner" + innerPipeline +
		"---[composite:main]\nuse = call:paste.urlmap:urlmap_factory\n/ = unused",
}

const (
	withFilter    = "[pipeline:glance-api]\npipeline = f rest\n[filter:f]\n"
	innerPipeline = "\n[pipeline:inner]\npipeline = egg:EGG rest\n"
	restOfPaste   = "[pipeline:rest]\npipeline = context api\n" +
		"[app:api]\npaste.app_factory = glance.api.v2.router:API.factory\n" +
		"[filter:context]\npaste.filter_factory = glance.api.middleware.context:ContextMiddleware.factory\n"
)

// writePaste writes the files of a Glance, and returns the path of glance-api.conf.
func writePaste(t *testing.T, conf, form string, replacements ...string) string {
	dir := t.TempDir()
	paste, other, _ := strings.Cut(strings.NewReplacer(replacements...).Replace(restOfPaste+form), "---")
	files := map[string]string{"glance-api.conf": conf, "glance-api-paste.ini": paste, "other.ini": other}
	for name, text := range files {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return filepath.Join(dir, "glance-api.conf")
}

// remarks returns the texts that need attention.
func (r *Result) remarks() (texts string) {
	for _, e := range r.Report.entries {
		if e.kind != NoEffect {
			texts += e.kind.String() + ": " + e.text + "\n"
		}
	}
	return texts
}

func TestEachFormOfFilterIsRead(t *testing.T) {
	for _, c := range []struct {
		module, mode, remark string
		actions              int
	}{
		{"keystonemiddleware.auth_token", "keystone", "", 0},
		{"keystonemiddleware.oauth2_token", "keystone", "OAuth", 1},
		{"keystonemiddleware.oauth2_mtls_token", "keystone", "OAuth", 1},
		{"keystonemiddleware.external_oauth2_token", "keystone", "OAuth", 1},
		{"keystonemiddleware.audit", "trusted-headers", "audit events", 1},
		{"oslo_middleware.cors", "trusted-headers", "a proxy authenticates", 1},
		{"oslo_middleware.sizelimit", "trusted-headers", noMiddleware, 2},
		{"oslo_middleware.basic_auth", "keystone", noMiddleware, 2},
		{"glance.api.middleware.of_site", "keystone", noMiddleware, 2},
		{"site.auth_token", "keystone", noMiddleware, 2},
	} {
		for name, form := range pasteForms {
			egg := strings.Replace(c.module, ".", "#", 1)
			r, _ := convertFiles(t, writePaste(t, login, form, "FACTORY", c.module+":filter_factory", "EGG", egg))
			mode := r.value("auth.mode")
			if mode != c.mode || !strings.Contains(r.remarks(), c.remark) || r.Report.Count(Action) != c.actions {
				t.Errorf("%s, %s: %s\n%s", c.module, name, mode, r.remarks())
			}
		}
	}
}

func TestUnknownAuthenticationNeverBecomesWeaker(t *testing.T) {
	const harmless = withFilter + "use = egg:oslo.middleware#cors"
	for name, c := range map[string]struct{ setting, paste string }{
		"filter of a site":    {"", withFilter + "use = egg:site#sso"},
		"composite of a site": {"", "[composite:glance-api]\nuse = egg:site\n/ = rest"},
		"no factory":          {"", withFilter},
		"missing section":     {"", withFilter + "use = missing"},
		"missing other file":  {"", withFilter + "use = config:missing.ini"},
		"missing variable":    {"", harmless + "\nfilter-with = %(missing)s"},
		"circle":              {"", withFilter + "use = f\nfilter-with = f"},
		"invalid file":        {"", harmless + "\nnonsense"},
		"missing file":        {"config_file = missing.ini", harmless},
		"missing flavor":      {"flavor = trusted-auth", harmless},
	} {
		for _, context := range []string{":Context", ":UnauthenticatedContext"} {
			r, _ := convertFiles(t, writePaste(t, "[paste_deploy]\n"+c.setting, c.paste, ":Context", context))
			if r.value("auth.mode") != "keystone" || !strings.Contains(r.remarks(), "action: Glimpse does not know") {
				t.Errorf("%s, %s: %s\n%s", name, context, r.value("auth.mode"), r.remarks())
			}
		}
	}
}

func TestInheritedOptionsOfTokenFilterAreReported(t *testing.T) {
	const token = "egg:keystonemiddleware#auth_token"
	for _, paste := range []string{
		withFilter + "use = base\ninsecure = false\n[filter:base]\nuse = " + token,
		withFilter + "use = config:other.ini\n---[filter:main]\ninsecure = false\nuse = " + token,
		withFilter + "get insecure = x\nuse = " + token + "\n[DEFAULT]\nx = false",
		"[pipeline:glance-api]\nset insecure = false\npipeline = " + token + " rest",
	} {
		r, _ := convertFiles(t, writePaste(t, login, paste))
		if !r.needsAttention("insecure") || r.needsAttention("use") {
			t.Errorf("%s\n%s", paste, printed(r))
		}
	}
}
