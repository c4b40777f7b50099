package config

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends/open"
	"glimpse/registry/settings"

	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "write the documentation of the keys")

const root = "../../../"

// exampleHeader begins glimpse.example.yaml.
const exampleHeader = `# The keys of a Glimpse node that many operators set, with their defaults.
# docs/configuration.md has all others. You can leave out every key that has the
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

type storeExample struct {
	id, kind, about string
	driver          open.Driver
}

// storeExamples has an example for each type of store. The first one is the default store.
var storeExamples = []storeExample{
	{"main", "file", "", &open.File{}},
	{"web", "http", "images whose locations are http:// or https:// URLs; read-only", &open.Web{}},
	{"ceph", "rbd", "a pool of Ceph RBD; needs a node of `make build-ceph`", &open.RBD{}},
	{"s3", "s3", "a bucket of Amazon S3, Ceph's radosgw, MinIO and others", &open.S3{}},
	{"obj", "swift", "OpenStack Swift or Ceph's gateway. The keys are Glance's options without swift_store_", &open.Swift{}},
}

// TestDocumentationHasAllKeys compares the files with the declarations of the keys. Each key is in one of them.
func TestDocumentationHasAllKeys(t *testing.T) {
	d := docs{t: t, comments: map[string]string{}}
	d.rows = &d.keys
	d.example.WriteString(exampleHeader)
	d.addSection(reflect.TypeFor[Config](), "", "")
	compare(t, root+"glimpse.example.yaml", regexp.MustCompile(`\n{3,}`).ReplaceAllString(d.example.String(), "\n\n"))
	compare(t, root+"docs/configuration.md", replaceTable(t, root+"docs/configuration.md", d.keys.String()))
	compare(t, root+"docs/operations.md", replaceRunTimeKeys(t, root+"docs/operations.md"))
	compare(t, root+"docs/stores.md", replaceTable(t, root+"docs/stores.md", d.stores.String()))
}

func TestDocumentationHasAllStoreTypes(t *testing.T) {
	page, err := os.ReadFile(root + "docs/stores.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range open.Types() {
		if !slices.ContainsFunc(storeExamples, func(s storeExample) bool { return s.kind == kind }) {
			t.Errorf("the store type %s has no example: add it to storeExamples in cmd/glimpse/config/docs_test.go, and run go test ./cmd/glimpse/config -update", kind)
		}
		if !strings.Contains(string(page), "\n| `"+kind+"` | ") {
			t.Errorf("the first table of docs/stores.md lacks the store type %s", kind)
		}
	}
}

// compare reports a file with another text, or writes it.
func compare(t *testing.T, file, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s differs from the keys in the source: run go test ./cmd/glimpse/config -update (%v)", file, err)
	}
}

const tableHead = "| Key | Default | Meaning |\n|---|---|---|\n"

// replaceTable returns the text of a page with other rows in its table of keys.
func replaceTable(t *testing.T, page, rows string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	before, after, ok := strings.Cut(string(text), tableHead)
	if err != nil || !ok {
		t.Fatalf("%s has no table of keys (%v)", page, err)
	}
	for strings.HasPrefix(after, "|") {
		_, after, _ = strings.Cut(after, "\n")
	}
	return before + tableHead + rows + after
}

// replaceRunTimeKeys returns the text of a page with another list of the keys that take effect at once.
func replaceRunTimeKeys(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, k := range settings.Keys(&Config{}) {
		if k.Tag.Get("reload") != "" && k.Tag.Get("is") == "" && !strings.HasPrefix(k.Path, "services.") {
			names = append(names, "`"+k.Path+"`")
		}
	}
	return regexp.MustCompile("(?m)^\\| `log.level`.*$").ReplaceAllString(string(text), "| "+strings.Join(names, ", ")+" | no |")
}

// docs describes keys: those with the tag rare in the rows of a table, and all others in an example.
type docs struct {
	t                     *testing.T
	example, keys, stores strings.Builder
	rows                  *strings.Builder  // receives rare keys: keys or stores
	comments              map[string]string // of the fields, by package, struct and field
}

// addSection adds the keys of a struct.
func (d *docs) addSection(section reflect.Type, path, indent string) {
	for i := range section.NumField() {
		f := section.Field(i)
		name, before := f.Tag.Get("yaml"), d.example.String()
		if name == "-" || name == "type" || name == "" && !f.Anonymous {
			continue
		}
		if indent == "" && i > 0 && name != "stores" {
			d.example.WriteString("\n")
		}
		switch about := d.comment(section, f); {
		case f.Anonymous:
			d.addSection(f.Type, path, indent)
		case f.Tag.Get("rare") != "":
			d.addRow(path+name, f, about)
		case name == "stores":
			d.addLine(indent, "stores:", about)
			d.addStores()
		case settings.IsSection(f.Type):
			d.addLine(indent, name+":", about)
			empty := d.example.Len()
			if d.addSection(f.Type, path+name+".", indent+"  "); d.example.Len() == empty {
				d.example.Reset()
				d.example.WriteString(before)
			}
		default:
			d.addLine(indent, name+": "+defaultOf(f), about)
		}
	}
}

// addStores adds the stores of the example. All but the first are comments.
func (d *docs) addStores() {
	d.rows = &d.stores
	defer func() { d.rows = &d.keys }()
	for i, s := range storeExamples {
		indent := "  "
		if i > 0 {
			indent = "  # "
		}
		d.addLine(indent, s.id+":", s.about)
		d.addLine(indent+"  ", "type: "+s.kind, "")
		d.addSection(reflect.TypeOf(s.driver).Elem(), s.kind+": ", indent+"  ")
		if i == 0 {
			d.addLine("    ", "# Keys of all types:", "")
			d.addSection(reflect.TypeFor[open.CommonConfig](), "all types: ", "    # ")
		}
	}
}

// pageName matches a link to a page of the documentation.
var pageName = regexp.MustCompile(`docs/([a-z-]+)\.md`)

func (d *docs) addRow(path string, f reflect.StructField, about string) {
	if about == "" {
		d.t.Errorf("the field of the key %s has no comment", path)
	}
	about = pageName.ReplaceAllString(strings.ReplaceAll(about, " | ", ", "), "[$1]($1.md)")
	fmt.Fprintf(d.rows, "| `%s` | `%s` | %s |\n", path, defaultOf(f), about)
}

// addLine adds a line with a comment, which continues on the next lines if it is long.
func (d *docs) addLine(indent, text, comment string) {
	line := indent + text
	for comment != "" {
		width := max(40, 118-max(34, len(line)+3))
		part := comment
		if len(part) > width {
			part = part[:strings.LastIndex(part[:width+1], " ")]
		}
		comment = strings.TrimSpace(comment[len(part):])
		fmt.Fprintf(&d.example, "%-31s # %s\n", line, part)
		line = strings.TrimRight(indent, " ")
		if !strings.Contains(indent, "#") {
			line = ""
		}
		text = ""
	}
	if text != "" {
		d.example.WriteString(line + "\n")
	}
}

// defaultOf returns the default value as text, or an example.
func defaultOf(f reflect.StructField) string {
	text := f.Tag.Get("default") + f.Tag.Get("example")
	switch {
	case f.Type.Kind() == reflect.String:
		b, _ := yaml.Marshal(text)
		return strings.TrimSpace(string(b))
	case text != "":
		return text
	case f.Type == reflect.TypeFor[time.Duration]():
		return "0s"
	case f.Type.Kind() == reflect.Slice:
		return "[]"
	case f.Type.Kind() == reflect.Map, f.Type.Kind() == reflect.Struct:
		return "{}"
	case reflect.Zero(f.Type).CanInt():
		return "0"
	}
	return fmt.Sprint(reflect.Zero(f.Type).Interface())
}

// comment returns the description of a key: its valid values and the comment of its field.
func (d *docs) comment(section reflect.Type, f reflect.StructField) string {
	if _, ok := d.comments[section.PkgPath()]; !ok {
		d.comments[section.PkgPath()] = ""
		d.readComments(section.PkgPath())
	}
	values := strings.ReplaceAll(strings.TrimSuffix(f.Tag.Get("oneof"), "|"), "|", " | ")
	about := d.comments[section.PkgPath()+"."+section.Name()+"."+f.Name]
	if values == "" || about == "" {
		return values + about
	}
	return values + "; " + about
}

// readComments reads the comments of all structs in a package.
func (d *docs) readComments(pkg string) {
	files, err := filepath.Glob(root + strings.TrimPrefix(pkg, "glimpse/") + "/*.go")
	if err != nil || len(files) == 0 {
		d.t.Fatal(pkg, err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			d.t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range s.Fields.List {
					for _, name := range f.Names {
						text := strings.Join(strings.Fields(f.Doc.Text()+f.Comment.Text()), " ")
						d.comments[pkg+"."+spec.Name.Name+"."+name.Name] = text
					}
				}
			}
			return true
		})
	}
}
