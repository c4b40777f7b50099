package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
)

// referenceHeader begins docs/keys.md.
const referenceHeader = `<!-- go test ./cmd/glimpse/config -update writes this page from the source. -->

# Configuration keys

This page lists all keys of a node. [Configuration](configuration.md) explains how to set them.

- A dot separates sections: ~cache.disk.size~ is ~cache: {disk: {size: 10GiB}}~ in the file. ~cache.warm[].tag~ is a key in each
  entry of the list ~cache.warm~.
- Write a size as ~512MiB~, ~1.5GiB~ or ~1TB~, and a duration as ~10s~, ~5m~ or ~1h30m~.
- A relative *path* begins at the folder of the configuration file, or at ~data_dir~ without a file. A relative *data path*
  always begins at ~data_dir~.
- The node never shows a *secret* in its log or in its status.
- *Reload* says whether a [reload](operations.md#change-the-configuration-of-a-running-node) applies a new value. All other keys
  need a restart.

`

const tableHead = "| Key | Default | Values | Reload | Meaning |\n|---|---|---|---|---|\n"

// reference writes docs/keys.md, with a table for each section at the top level and for each type of store.
type reference struct {
	comments
	tables strings.Builder
}

func writeReference(c comments) string {
	r := reference{comments: c}
	var sections []field
	r.addHeading("## General", "")
	for _, f := range r.fields(reflect.TypeFor[Config]()) {
		if settings.IsSection(f.Type) || f.key == "stores" {
			sections = append(sections, f)
		} else {
			r.addKey("", f)
		}
	}
	var links []string
	for _, f := range sections {
		links = append(links, fmt.Sprintf("[%s](#%[1]s)", f.key))
		if f.key == "stores" {
			r.addStores(f)
			continue
		}
		r.addHeading("## "+f.key, f.about)
		r.addKeys(f.key+".", f.Type)
	}
	return strings.ReplaceAll(referenceHeader, "~", "`") + "Sections: " + strings.Join(links, ", ") + "\n" + r.tables.String()
}

func (r *reference) addStores(f field) {
	r.addHeading("## stores", f.about+". The default of this section is `"+f.Tag.Get("default")+"`. All types have these keys")
	r.addKeys("stores.ID.", reflect.TypeFor[driver.CommonConfig]())
	for _, s := range storeExamples {
		r.addHeading("### Type "+s.kind, s.about)
		r.addKeys("stores.ID.", reflect.TypeOf(s.driver).Elem())
	}
}

// addHeading begins a table.
func (r *reference) addHeading(heading, about string) {
	if about != "" {
		heading += "\n\n" + markdown(strings.ToUpper(about[:1])+about[1:]) + "."
	}
	r.tables.WriteString("\n" + heading + "\n\n" + tableHead)
}

func (r *reference) addKeys(prefix string, section reflect.Type) {
	for _, f := range r.fields(section) {
		r.addKey(prefix, f)
	}
}

// addKey adds the row of a key, and those of the keys inside it.
func (r *reference) addKey(prefix string, f field) {
	path, about := prefix+f.key, markdown(f.about)
	if settings.IsSection(f.Type) {
		if about != "" {
			fmt.Fprintf(&r.tables, "| `%s` | | section | | %s |\n", path, about)
		}
		r.addKeys(path+".", f.Type)
		return
	}
	if about == "" {
		r.t.Errorf("the field of the key %s has no comment", path)
	}
	reload := ""
	if f.Tag.Get("reload") != "" {
		reload = "yes "
	}
	fmt.Fprintf(&r.tables, "| `%s` | `%s` | %s | %s| %s |\n", path, f.format(f.Tag.Get("default")), r.values(path, f), reload, about)
	if f.Type.Kind() == reflect.Slice && settings.IsSection(f.Type.Elem()) {
		r.addKeys(path+"[].", f.Type.Elem())
	}
}

// typeNames describes the types of values. A type with its own text form must be listed.
var typeNames = map[string]string{
	"bool": "`true`, `false`", "int": "number", "int64": "number", "string": "text", "map[string]string": "names with values",
	"time.Duration": "duration", "netip.Prefix": "network", "settings.Size": "size", "swift.megabytes": "size", "file.Mode": "octal mode",
	"config.Percent": "percentage", "config.Weight": "percentage or number", "httpread.Proxy": "text",
	reflect.TypeFor[secret.Text]().String(): "secret", reflect.TypeFor[secret.Text]().String(): "secret",
}

// values describes the type and the limits of a key.
func (r *reference) values(path string, f field) string {
	t, list := f.Type, ""
	if t.Kind() == reflect.Slice {
		t, list = t.Elem(), "list: "
	}
	choices := f.choices()
	if path == "stores.ID.type" {
		choices = open.Types()
	}
	name := typeNames[t.String()]
	switch {
	case len(choices) > 0:
		name = "`" + strings.Join(choices, "`, `") + "`"
	case settings.IsSection(t):
		name = "sections"
	case name == "":
		r.t.Errorf("the key %s has the type %s: add it to typeNames", path, t)
	case name == "text":
		name = cmp.Or(map[string]string{"url": "URL", "address": "host:port", "file": "path", "data": "data path"}[f.Tag.Get("is")], name)
	}
	switch least, most := f.Tag.Get("min"), f.Tag.Get("max"); {
	case least != "" && most != "":
		name += " from " + least + " to " + most
	case least != "":
		name += ", at least " + least
	case most != "":
		name += ", at most " + most
	}
	return list + name
}

// pageName matches the name of a page in a comment. The groups are its file and its heading.
var pageName = regexp.MustCompile(`docs/([a-z-]+\.md)(#[\w-]+)?`)

// markdown turns the names of pages into links.
func markdown(comment string) string {
	return pageName.ReplaceAllString(strings.NewReplacer("*", `\*`, "|", `\|`).Replace(comment), "[$1]($1$2)")
}
