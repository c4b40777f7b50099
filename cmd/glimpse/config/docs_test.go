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
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends/driver"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/backends/rbd"
	"glimpse/backends/s3"
	"glimpse/backends/swift"
	"glimpse/backends/web"
	"glimpse/bench/testkit"

	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "write the documentation of the keys")

const root = "../../../"

type storeExample struct {
	id, kind, about string
	driver          driver.Driver
}

// storeExamples has an example for each type of store. The first one is the default store.
var storeExamples = []storeExample{
	{"main", "file", "a folder, local or shared", &file.Driver{}},
	{"web", "http", "images whose locations are http:// or https:// URLs; read-only", &web.Driver{}},
	{"ceph", "rbd", "a pool of Ceph RBD; needs the package with Ceph, see docs/stores.md#ceph-rbd", &rbd.Driver{}},
	{"s3", "s3", "a bucket of Amazon S3, Ceph's radosgw, MinIO and others", &s3.Driver{}},
	{"obj", "swift", "OpenStack Swift or Ceph's gateway. The keys are Glance's options without swift_store_", &swift.Driver{}},
}

// TestDocumentationHasAllKeys compares the reference and the example with the declarations of the keys.
func TestDocumentationHasAllKeys(t *testing.T) {
	c := comments{t, map[string]string{}}
	compare(t, root+"docs/keys.md", writeReference(c))
	compare(t, root+"glimpse.example.yaml", writeExample(c))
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

// fields returns the keys and the sections of a struct, with those of embedded structs. Each has its comment.
func (c comments) fields(section reflect.Type) (all []field) {
	for f := range section.Fields() {
		switch name := f.Tag.Get("yaml"); {
		case f.Anonymous:
			all = append(all, c.fields(f.Type)...)
		case name != "" && name != "-":
			all = append(all, field{f, name, c.of(section, f)})
		}
	}
	return all
}

// field is a key or a section.
type field struct {
	reflect.StructField
	key, about string
}

// choices returns the valid values in the tag oneof.
func (f field) choices() []string {
	return strings.FieldsFunc(f.Tag.Get("oneof"), func(r rune) bool { return r == '|' })
}

// format returns the text of a tag as a value in a file. "" is the zero value.
func (f field) format(text string) string {
	switch {
	case f.Type.Kind() == reflect.String, f.Type.Kind() == reflect.Struct && text == "":
		b, _ := yaml.Marshal(text)
		return strings.TrimSpace(string(b))
	case text != "":
		return text
	case f.Type == reflect.TypeFor[time.Duration]():
		return "0s"
	case f.Type.Kind() == reflect.Slice:
		return "[]"
	case f.Type.Kind() == reflect.Map:
		return "{}"
	case reflect.Zero(f.Type).CanInt():
		return "0"
	}
	return fmt.Sprint(reflect.Zero(f.Type).Interface())
}

// comments reads the comments of fields from the source.
type comments struct {
	t    *testing.T
	read map[string]string // by package, struct and field
}

func (c comments) of(section reflect.Type, f reflect.StructField) string {
	if _, ok := c.read[section.PkgPath()]; !ok {
		c.read[section.PkgPath()] = ""
		c.readPackage(section.PkgPath())
	}
	return c.read[section.PkgPath()+"."+section.Name()+"."+f.Name]
}

// readPackage reads the comments of all structs in a package.
func (c comments) readPackage(pkg string) {
	files, err := filepath.Glob(root + strings.TrimPrefix(pkg, "glimpse/") + "/*.go")
	if err != nil || len(files) == 0 {
		c.t.Fatal(pkg, err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			c.t.Fatal(err)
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
						c.read[pkg+"."+spec.Name.Name+"."+name.Name] = text
					}
				}
			}
			return true
		})
	}
}

func TestPageAboutSecretsNamesEachSecretAndItsReload(t *testing.T) {
	read := func(page string) string {
		text, err := os.ReadFile("../../../docs/" + page)
		testkit.Must(t, err)
		return string(text)
	}
	page, found := read("secrets.md"), 0
	for row := range strings.Lines(read("keys.md")) {
		cells := strings.Split(row, "|")
		if len(cells) < 5 || !strings.Contains(cells[3], "secret") {
			continue
		}
		key, effect := strings.TrimSpace(cells[1]), "| restart |"
		switch {
		case key == "`api.metadata_encryption_key`":
			effect = "| never |"
		case strings.Contains(cells[4], "yes"):
			effect = "| reload |"
		}
		if found++; testkit.CountLines(page, key, effect) != 1 {
			t.Errorf("docs/secrets.md needs a row with %s and %q", key, effect)
		}
	}
	if found < 13 {
		t.Errorf("docs/keys.md has only %d secrets", found)
	}
}
