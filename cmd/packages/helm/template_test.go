//go:build !long

package helm

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"glimpse/bench/testkit"
)

// renderText renders the chart with the functions of Helm that it uses.
func renderText(t *testing.T, values object) (string, error) {
	t.Helper()
	schema, err := jsonschema.NewCompiler().Compile("glimpse/values.schema.json")
	testkit.Must(t, err)
	all := merge(readValues(t, "values.yaml", ""), values)
	if err := checkSchema(schema, all); err != nil {
		return "", err
	}
	root := template.New("").Option("missingkey=zero")
	toYaml := func(v any) (string, error) {
		b, err := yaml.Marshal(v)
		return strings.TrimSuffix(string(b), "\n"), err
	}
	root.Funcs(template.FuncMap{
		"toYaml":   toYaml,
		"toJson":   func(v any) (string, error) { b, err := json.Marshal(v); return string(b), err },
		"fromYaml": func(text string) (o object, err error) { return o, yaml.Unmarshal([]byte(text), &o) },
		"include": func(name string, data any) (string, error) {
			var b bytes.Buffer
			err := root.ExecuteTemplate(&b, name, data)
			return b.String(), err
		},
		"nindent": func(n int, text string) string {
			return "\n" + strings.Repeat(" ", n) + strings.ReplaceAll(text, "\n", "\n"+strings.Repeat(" ", n))
		},
		"default": func(other, v string) string {
			if v == "" {
				return other
			}
			return v
		},
		"dig": func(section, key, none string, o object) any {
			if v := at[any](o, section, key); v != nil {
				return v
			}
			return none
		},
		"list":           func(v ...any) []any { return v },
		"dict":           func(v ...any) object { return object{v[0].(string): v[1], v[2].(string): v[3], v[4].(string): v[5]} },
		"int":            func(v any) int { return v.(int) },
		"mergeOverwrite": merge,
		"sha256sum":      func(string) string { return "0" },
		"lookup":         func(...string) object { return object{} },
		"genCA":          func(string, int) object { return object{"Cert": "", "Key": ""} },
		"randBytes":      func(int) string { return "" },
		"b64enc":         func(text string) string { return text },
	})
	if _, err := root.ParseGlob("glimpse/templates/*"); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	data := object{
		"Values": all, "Release": object{"Name": "glimpse", "Namespace": "openstack"}, "Chart": object{"AppVersion": "latest"}, "Files": files{},
	}
	for _, name := range []string{"secrets.yaml", "service.yaml", "statefulset.yaml", "monitoring.yaml"} {
		out.WriteString("\n---\n")
		if err := root.ExecuteTemplate(&out, name, data); err != nil {
			return "", err
		}
	}
	return out.String(), nil
}

// files reads files of the chart.
type files struct{}

func (files) Get(name string) (string, error) {
	b, err := os.ReadFile(filepath.Join("glimpse", name))
	return string(b), err
}

// merge adds the values in further to o, as Helm does.
func merge(o, further object) object {
	for key, v := range further {
		old, ok := o[key].(object)
		if inner, both := v.(object); ok && both {
			v = merge(old, inner)
		}
		o[key] = v
	}
	return o
}
