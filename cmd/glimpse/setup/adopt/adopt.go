package adopt

import (
	"errors"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/osloconfig"
)

// Result is a converted configuration.
type Result struct {
	Report Report
	Paths  []Path // files and folders of Glance that the node uses

	document document
	// releaseDecides is true if the release of Glance decides about auth.enforce_new_defaults.
	releaseDecides bool
}

// Path is a file or folder that the user of the node must be able to use.
type Path struct {
	Key   string // key of the configuration
	Path  string
	Write bool
}

type converter struct {
	Sources
	*Result
	several bool   // there are several files, so comments name them
	port    string // of Glance's API

	proxyUsers    []string          // sections of the stores that Glance reaches through the proxy of its environment
	proxySettings []osloconfig.Name // settings that show that the site has a proxy
}

// The comments of the keys that the operator has set.
const (
	fromSection = "[glimpse]"
	fromSet     = "--set"
)

// Convert converts the settings of a Glance. The section glimpse, and then sets (key=value), replace converted keys.
func Convert(s Sources, sets []string) (*Result, error) {
	c := &converter{Sources: s, Result: &Result{}, several: len(s.Files()) > 1}
	c.document.header = "Written by `glimpse adopt` from " + strings.Join(s.Files(), ", ") +
		".\nThe comments name the settings of Glance. docs/keys.md describes all keys."
	c.document.set("data_dir", "/var/lib/glimpse", "")
	c.convertLog()
	c.convertListeners()
	c.convertPipeline()
	c.convertPolicy()
	c.convertDatabase()
	c.convertStores()
	c.convertImport()
	c.convertNotifications()
	c.convertCORS()
	c.copySettings()
	var own []string
	for _, v := range c.Section("glimpse") {
		own = append(own, v.Name.Option+"="+v.Text)
	}
	c.reportIgnored()
	c.reportStart()
	converted := document{keys: slices.Clone(c.document.keys)}
	for i, set := range append(own, sets...) {
		comment := fromSection
		if i >= len(own) {
			comment = fromSet
		}
		if err := c.document.override(set, comment); err != nil {
			return nil, err
		}
		key, _, _ := strings.Cut(set, "=")
		c.Paths = slices.DeleteFunc(c.Paths, func(p Path) bool { return overlap(p.Key, key) })
	}
	c.keepDeletedImages(converted)
	c.suggestProxies()
	c.suggestZones()
	return c.Result, nil
}

func overlap(a, b string) bool {
	return strings.HasPrefix(a+".", b+".") || strings.HasPrefix(b+".", a+".")
}

// Config returns the configuration as a node reads it from the file path, and an error if a node refuses it.
func (r *Result) Config(path string) (config.Config, error) {
	text, err := r.YAML()
	if err != nil {
		return config.Config{}, err
	}
	return config.Parse(text, path)
}

// YAML returns the text of the configuration file. It contains passwords.
func (r *Result) YAML() ([]byte, error) { return r.document.encode() }

// ApplyRelease adds the defaults of Glance's release. heads are the revisions of its schema; nil: they are unknown.
func (r *Result) ApplyRelease(heads []string) {
	const key = "auth.enforce_new_defaults"
	switch {
	case !r.releaseDecides:
	case len(heads) == 0:
		r.Report.add(Check, osloconfig.Name{Section: "oslo_policy", Option: "enforce_new_defaults"}, "it is not set, and false is the default before Glance 2023.1. If yours is older, set "+key+": false")
	case !slices.ContainsFunc(heads, func(head string) bool { return head[0] == '2' }): // 2023_1_expand01 and later
		r.document.set(key, false, "the default of Glance before 2023.1, which has created the database")
	}
}

// comment returns the origin of a value for a comment.
func (c *converter) comment(from ...osloconfig.Value) string {
	var texts []string
	for _, v := range from {
		text := v.Name.String()
		if c.several && v.File != "" || slices.Contains(c.variables, v.Name) {
			text += " in " + placeOf(v)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}

// set adds a key to the document, with the setting from which it comes.
func (c *converter) set(key string, value any, from osloconfig.Value) {
	c.document.set(key, value, c.comment(from))
	if len(from.Unresolved) > 0 {
		c.Report.add(Action, from.Name, "it refers to $"+strings.Join(from.Unresolved, ", $")+", which no file sets: enter the value in "+key)
	}
}

// get returns a setting that has a value, or whose empty value has a meaning.
func (c *converter) get(section, option string, former ...osloconfig.Name) (osloconfig.Value, bool) {
	v, ok := c.Get(section, option, former...)
	if strings.Contains(v.Text, " #") {
		c.Report.add(Check, v.Name, "the value contains the text after #, because Glance knows no comments behind a value")
	}
	return v, ok && (v.Text != "" || c.keepsEmpty(option, v))
}

// text returns the value of a setting, or "".
func (c *converter) text(section, option string, former ...osloconfig.Name) string {
	v, _ := c.get(section, option, former...)
	return v.Text
}

// flag returns the value of a boolean setting. It reports an invalid value.
func (c *converter) flag(section, option string, former ...osloconfig.Name) (is, given bool, v osloconfig.Value) {
	if v, given = c.get(section, option, former...); !given {
		return false, false, v
	}
	is, err := v.Bool()
	if err != nil {
		c.Report.add(Action, v.Name, "the value is neither true nor false")
		return false, false, v
	}
	return is, true, v
}

// ignore reports settings without effect, if the files contain them.
func (c *converter) ignore(section, options, reason string) {
	c.reportAll(NoEffect, section, options, reason)
}

func (c *converter) reportAll(k Kind, section, options, text string) {
	for option := range strings.FieldsSeq(options) {
		if v, ok := c.Get(section, option); ok {
			c.Report.add(k, v.Name, text)
		}
	}
}

// setPath adds the path of a file or folder that a setting names.
func (c *converter) setPath(key string, from osloconfig.Value, write bool) {
	path, err := c.FindFile(from.Text)
	if err != nil && !write { // the node creates a missing folder
		c.Report.add(Action, from.Name, "the file does not exist on this machine: copy it here, or change "+key)
	}
	c.set(key, path, from)
	c.Paths = append(c.Paths, Path{key, path, write})
}

var errSet = errors.New("use the form key=value")
