package imageschema

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"glimpse/registry/image"
)

func parse(text string) (*Properties, error) {
	var content map[string]any
	if err := json.Unmarshal([]byte(text), &content); err != nil {
		return nil, err
	}
	return New(content)
}

func TestValuesMustMatchTheirSchema(t *testing.T) {
	p, err := parse(`{"color": {"type": "string", "enum": ["red", "green"]}, "code": {"type": ["null", "string"], "pattern": "^[0-9]+$", "description": "A code."}}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		v    any
		want string // "!": refused
	}{
		{"color", "red", "red"},
		{"color", "blue", "!"},
		{"color", nil, "!"},
		{"color", 1.0, "!"},
		{"code", "12", "12"},
		{"code", "x", "!"},
		{"code", nil, ""},
		{"code", "", "!"},
		{"other", "x", "x"},
		{"other", nil, "!"},
		{"other", true, "!"},
		{"other", []any{}, "!"},
	} {
		got, err := p.Value(c.name, c.v)
		if (c.want == "!") != (err != nil) || err == nil && got != c.want || err != nil && image.KindOf(err) != image.Invalid {
			t.Errorf("%s = %v: %q, %v", c.name, c.v, got, err)
		}
	}
	if _, err := p.Value("color", "blue"); !strings.Contains(err.Error(), "'red', 'green'") {
		t.Errorf("the message does not help: %v", err)
	}
	if d := p.Documents()["code"].(map[string]any); d["is_base"] != false || d["description"] != "A code." {
		t.Errorf("%v", d)
	}
}

func TestSchemasNeedNoWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := New(Default()); err != nil {
		t.Error(err)
	}
}

func TestInvalidSchemasAreRefused(t *testing.T) {
	for _, text := range []string{
		``, `null`, `[]`, `{"a": 1}`, `{"a": {}}`, `{"a": {"type": "integer"}}`, `{"a": {"type": ["string", "boolean"]}}`, `{"a": {"type": "null"}}`, `{"a": {"type": "string", "pattern": "("}}`,
		`{"a": {"type": "string", "$ref": "http://127.0.0.1/x.json"}}`, `{"a": {"type": "string", "$ref": "file:///etc/passwd"}}`, `{"a": {"type": "string", "maxLength": "x"}}`, `{"name": {"type": "string"}}`,
		`{"properties": []}`, `{"properties": {"a": {}}}`, `{"properties": {}, "required": "a"}`, `{"properties": {}, "required": [1]}`,
	} {
		if _, err := parse(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
