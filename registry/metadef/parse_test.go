package metadef

import (
	"encoding/json/v2"
	"fmt"
	"strings"
	"testing"

	"glimpse/registry/image"
)

func property(more string) string {
	return `{"name": "a", "title": "A", "type": "string"` + more + `}`
}

func TestParseRefusesWhatGlanceCannotReturn(t *testing.T) {
	for _, more := range []string{`, "default": "é"`, `, "enum": [1]`, `, "color": "red"`, `, "items": {"enum": ["a"]}`, `, "maximum": 1e999`, `, "maxLength": -1`, `, "minItems": 1.5`, `, "title": null`} {
		if p, err := ParseProperty([]byte(property(more))); err == nil || image.KindOf(err) != image.Invalid {
			t.Errorf("%s: %+v, %v", more, p, err)
		}
	}
}

func TestParseRefusesInvalidDocuments(t *testing.T) {
	long := strings.Repeat("ö", 81)
	for _, text := range []string{
		``, `5`, `null`, `"namespace"`, `[]`, `{`, `{}`, `{"namespace": ""}`, `{"namespace": 1}`, `{"namespace": null}`, `{"namespace": "` + long + `"}`, "{\"namespace\": \"\xff\"}",
		`{"namespace": "a", "namespace": "b"}`, `{"namespace": "a"} {}`, `{"namespace": "a", "color": "red"}`, `{"namespace": "a", "visibility": "shared"}`, `{"namespace": "a", "protected": "yes"}`,
		`{"namespace": "a", "description": "` + strings.Repeat("d", 501) + `"}`, `{"namespace": "a", "tags": [{"name": "` + long + `"}]}`, `{"namespace": "a", "tags": [{}]}`, `{"namespace": "a", "tags": null}`,
		`{"namespace": "a", "objects": [{"name": "a", "required": ["b", "b"]}]}`, `{"namespace": "a", "properties": {"` + long + `": ` + property("") + `}}`, `{"namespace": "a", "resource_type_associations": [{"prefix": "p"}]}`,
		`{"namespace": "a", "properties": {"a": {"title": "A", "type": "string", "default": ` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}}}`,
	} {
		if n, err := ParseNamespace([]byte(text)); err == nil || image.KindOf(err) != image.Invalid {
			t.Errorf("%.100s: %+v, %v", text, n, err)
		}
	}
	if _, err := ParseNamespace([]byte(`{"namespace": "a", "self": "b"}`)); image.KindOf(err) != image.Forbidden {
		t.Errorf("a read-only attribute: %v", err)
	}
	if n, err := ParseNamespace([]byte(`{"namespace": "` + long[2:] + `", "objects": [{"name": "a", "self": "b", "created_at": "2026-01-02T03:04:05Z"}]}`)); err != nil {
		t.Errorf("attributes that clients send back are refused: %+v %v", n, err)
	}
}

// Glance stores default values as text.
func TestDefaultValuesBecomeText(t *testing.T) {
	for value, want := range map[string]string{
		`"a\"b"`: `"a\"b"`, `true`: `"True"`, `false`: `"False"`, `12345678901234567890`: `"12345678901234567890"`, `1.50`: `"1.5"`, `1e3`: `"1000.0"`, `1e20`: `"1e+20"`, `0.00001`: `"1e-05"`, `-0.0`: `"-0.0"`,
		`null`: `null`, `[1]`: `null`, `{"a": "b"}`: `null`,
	} {
		p, err := ParseProperty([]byte(property(`, "default": ` + value)))
		if err != nil {
			t.Errorf("%s: %v", value, err)
			continue
		}
		if got, err := json.Marshal(p.Default); err != nil || string(got) != want {
			t.Errorf("%s: %s, want %s", value, got, want)
		}
	}
}

func TestFilesMayContainNull(t *testing.T) {
	n, err := ParseFile([]byte(`{"namespace": "a", "description": null, "visibility": null, "protected": null, "resource_type_associations": [{"name": "T", "prefix": null}], "objects": [{"name": "o", "properties": null}]}`))
	if err != nil || n.Name != "a" || n.ResourceTypes[0].Prefix != nil {
		t.Errorf("%+v, %v", n, err)
	}
}

func TestMergeAddsAndReplacesDefinitions(t *testing.T) {
	parse := func(title string, names ...string) Namespace {
		text := fmt.Sprintf(`{"namespace": "n", "display_name": %q, "properties": {`, title)
		for i, name := range names {
			text += fmt.Sprintf(`%s%q: {"title": %q, "type": "string"}`, ", "[:min(2*i, 2)], name, title)
		}
		text += `}, "objects": [`
		for i, name := range names {
			text += fmt.Sprintf(`%s{"name": %q, "description": %q}`, ", "[:min(2*i, 2)], name, title)
		}
		n, err := ParseNamespace([]byte(text + `], "tags": [{"name": "` + names[0] + `"}], "resource_type_associations": [{"name": "T", "prefix": "` + title + `"}]}`))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, replace := range []bool{false, true} {
		n := parse("old", "a", "b")
		n.Properties["b"] = Property{ID: 5, Title: n.Properties["b"].Title, Type: "string"}
		n.Objects[1].ID = 7
		n.Merge(parse("new", "B", "c"), replace)
		title, prefix := "old", "old"
		if replace {
			title, prefix = "new", "new"
		}
		stored, ok := n.FindProperty("b")
		if !ok || *n.Properties[stored].Title != title || n.Properties[stored].ID != 5 || len(n.Properties) != 3 || *n.Properties["c"].Title != "new" {
			t.Errorf("replace=%v: properties %+v", replace, n.Properties)
		}
		if len(n.Objects) != 3 || *n.Objects[1].Description != title || n.Objects[1].ID != 7 {
			t.Errorf("replace=%v: objects %+v", replace, n.Objects)
		}
		if *n.DisplayName != title || *n.ResourceTypes[0].Prefix != prefix || len(n.ResourceTypes) != 1 || len(n.Tags) != 2 {
			t.Errorf("replace=%v: %+v", replace, n)
		}
	}
}

// What was accepted is stored, returned and accepted again without a change.
func FuzzParse(f *testing.F) {
	for _, s := range []string{
		`{"namespace": "a", "properties": {"a": {"title": "A", "type": "string", "default": 1.5, "minimum": 1e3}}, "objects": [{"name": "o", "required": ["a"]}], "tags": [{"name": "t"}]}`,
		`{"name": "a", "title": "A", "type": "array", "items": {"type": "string", "enum": ["a"]}, "maxItems": 3, "readonly": true}`, `{"tags": [{"name": "t"}]}`, `{"name": "T", "prefix": "p"}`, `[]`, `5`, `{"a": {`,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		checkStable(t, text, ParseNamespace)
		checkStable(t, text, ParseFile)
		checkStable(t, text, ParseObject)
		checkStable(t, text, ParseProperty)
		checkStable(t, text, ParseAssociation)
		checkStable(t, text, ParseTag)
		checkStable(t, text, ParseTags)
	})
}

func checkStable[T any](t *testing.T, text string, parse func([]byte) (T, error)) {
	v, err := parse([]byte(text))
	if err != nil {
		if k := image.KindOf(err); k != image.Invalid && k != image.Forbidden {
			t.Errorf("%q: %v", text, err)
		}
		return
	}
	first, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	var again T
	if err := json.Unmarshal(first, &again); err != nil {
		t.Fatalf("%q becomes %s: %v", text, first, err)
	}
	if second, err := json.Marshal(again, json.Deterministic(true)); err != nil || string(first) != string(second) {
		t.Errorf("%q becomes %s and then %s (%v)", text, first, second, err)
	}
}

// A long name above many values must not be copied for each of them.
func TestScanAllocatesLittleForNullBelowLongName(t *testing.T) {
	body := []byte(`{"` + strings.Repeat("n", 10_000) + `": [` + strings.Repeat(`{"default": null},`, 1000) + `{}]}`)
	var err error
	if n := testing.AllocsPerRun(1, func() { err = scan(body, nil) }); err != nil || n > 3000 {
		t.Errorf("%.0f allocations, %v", n, err)
	}
}

func TestLongNumberIsRefused(t *testing.T) {
	for digits, valid := range map[int]bool{300: true, 2000: false} {
		if err := new(Integer).UnmarshalJSON([]byte("1." + strings.Repeat("0", digits))); (err == nil) != valid {
			t.Errorf("%d digits: %v", digits, err)
		}
	}
}
