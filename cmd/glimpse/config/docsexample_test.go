package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"glimpse/backends/driver"
	"glimpse/registry/base/settings"
)

// exampleHeader begins glimpse.example.yaml.
const exampleHeader = `# The keys of a Glimpse node that many operators set, with their defaults.
# docs/keys.md describes all keys. You can leave out every key that has the
# right value here. An unknown key is an error.
#
# Keys can also be set in the environment (GLIMPSE_CACHE_MEMORY_SIZE=2GiB) and
# on the command line (--set cache.memory.size=2GiB).
#
# Relative paths of data begin at data_dir, and relative paths of other files
# at the folder of this file.
# Sizes: 512MiB, 10GiB, 1TB. Durations: 10s, 5m, 1h30m. Percentages: 5%.
#
# go test ./cmd/glimpse/config -update writes this file from the source.

`

// example writes glimpse.example.yaml, which has the keys without the tag rare.
type example struct {
	comments
	text strings.Builder
}

func writeExample(c comments) string {
	e := example{comments: c}
	e.text.WriteString(exampleHeader)
	e.addSection(reflect.TypeFor[Config](), "")
	return regexp.MustCompile(`\n{3,}`).ReplaceAllString(e.text.String(), "\n\n")
}

func (e *example) addSection(section reflect.Type, indent string) {
	for _, f := range e.fields(section) {
		if f.key == "type" || !e.isUsual(f) {
			continue
		}
		if indent == "" && f.key != "stores" {
			e.text.WriteString("\n")
		}
		about := pageName.ReplaceAllString(f.about, "docs/$1")
		if choices := f.choices(); len(choices) > 0 {
			about = strings.Join(choices, " | ") + "; " + about
		}
		switch {
		case f.key == "stores":
			e.addLine(indent, "stores:", about)
			e.addStores()
		case settings.IsSection(f.Type):
			e.addLine(indent, f.key+":", about)
			e.addSection(f.Type, indent+"  ")
		default:
			e.addLine(indent, f.key+": "+f.format(cmp.Or(f.Tag.Get("example"), f.Tag.Get("default"))), about)
		}
	}
}

// isUsual reports whether a key lacks the tag rare, or a section has such a key.
func (e *example) isUsual(f field) bool {
	return f.Tag.Get("rare") == "" && (!settings.IsSection(f.Type) || slices.ContainsFunc(e.fields(f.Type), e.isUsual))
}

// addStores adds a store of each type. All but the first are comments.
func (e *example) addStores() {
	for i, s := range storeExamples {
		indent := "  "
		if i > 0 {
			indent = "  # "
		}
		e.addLine(indent, s.id+":", pageName.ReplaceAllString(s.about, "docs/$1"))
		e.addLine(indent+"  ", "type: "+s.kind, "")
		e.addSection(reflect.TypeOf(s.driver).Elem(), indent+"  ")
		if i == 0 {
			e.addLine("    ", "# Keys of all types:", "")
			e.addSection(reflect.TypeFor[driver.CommonConfig](), "    # ")
		}
	}
}

// addLine adds a line with a comment, which continues on the next lines if it is long.
func (e *example) addLine(indent, text, comment string) {
	line := indent + text
	for comment != "" {
		width := max(40, 118-max(34, len(line)+3))
		part := comment
		if len(part) > width {
			part = part[:strings.LastIndex(part[:width+1], " ")]
		}
		comment = strings.TrimSpace(comment[len(part):])
		fmt.Fprintf(&e.text, "%-31s # %s\n", line, part)
		line = strings.TrimRight(indent, " ")
		if !strings.Contains(indent, "#") {
			line = ""
		}
		text = ""
	}
	if text != "" {
		e.text.WriteString(line + "\n")
	}
}
