package config

import (
	"slices"
	"strings"
	"testing"

	"glimpse/registry/base/advice"
)

const siteStore = "default_store: site\nstores: {site: {type: file, path: /a, keep: RULES}}\ncache: {warm: RULES}"

func TestRuleWithAnAttributeAsPropertyStartsWithWarning(t *testing.T) {
	for property, want := range map[string]string{
		"os_distro: ubuntu":  "",
		"disk_format: raw":   "{tag: golden}",
		"os_hidden: 'false'": "{tag: golden}",
		"visibility: public": "{visibility: public}",
		"name: 'a*'":         "{name: a*}",
		"owner: p":           "{owner: p}",
		"tags: gold":         "{tag: gold}",
	} {
		c := loadEffective(t, strings.ReplaceAll(siteStore, "RULES", "[{tag: a}, {property: {"+property+"}}]"), nil)
		if want == "" {
			if len(c.Warnings) > 0 {
				t.Errorf("%s: %q", property, c.Warnings)
			}
			continue
		}
		name, _, _ := strings.Cut(property, ":")
		for _, key := range []string{"stores.site.keep", "cache.warm"} {
			if !slices.ContainsFunc(c.Warnings, func(w advice.Advice) bool {
				return strings.HasPrefix(w.Cause, "rule 2 of "+key) && strings.Contains(w.Cause, name) &&
					strings.HasSuffix(w.Remedy, want)
			}) {
				t.Errorf("%s in %s: %q", property, key, c.Warnings)
			}
		}
	}
}

func TestRulesArePrintedAsInTheFile(t *testing.T) {
	for _, rules := range []string{"[]", "[{visibility: public}]", `[{tag: a, property: {b: "yes", c: ""}, owner: p}, {name: '*'}]`} {
		c := loadEffective(t, strings.ReplaceAll(siteStore, "RULES", rules), nil)
		for _, s := range c.Effective(c) {
			if (s.Key == "stores.site.keep" || s.Key == "cache.warm") && s.Value != rules {
				t.Errorf("%s is %s instead of %s", s.Key, s.Value, rules)
			}
		}
	}
	c := loadEffective(t, "cache: {warm: [{tag: a, zones: [east, west]}]}", nil)
	if !slices.Contains(c.Effective(c), Setting{"cache.warm", "[{tag: a, zones: [east, west]}]", "glimpse.yaml:1"}) {
		t.Error("the zones are missing")
	}
}
