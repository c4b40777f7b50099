package api

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/api/imageschema"
)

func TestOperatorRestrictsImageProperties(t *testing.T) {
	n := newNode(t, func(c *Config) {
		p, err := imageschema.New(map[string]any{"color": map[string]any{"type": "string", "enum": []any{"red", "green"}}})
		testkit.Must(t, err)
		c.Properties = p
	})
	if text := string(n.get(memberToken, "/v2/schemas/image").body); !strings.Contains(text, `"color":{"enum":["red","green"],"is_base":false,"type":"string"}`) || strings.Contains(text, "kernel_id") {
		t.Error(text)
	}
	if r := n.postImage(memberToken, `{"color": "blue"}`); r.code != 400 {
		t.Errorf("create: %d %s", r.code, r.body)
	}
	id := n.newImage(memberToken, `, "color": "red", "other": "blue"`)
	for value, want := range map[string]int{"blue": 400, "green": 200} {
		if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/color", "value": "`+value+`"}]`); r.code != want {
			t.Errorf("%s: %d %s", value, r.code, r.body)
		}
	}
}

func TestOperatorRequiresImageProperties(t *testing.T) {
	n := newNode(t, func(c *Config) {
		p, err := imageschema.New(map[string]any{"properties": map[string]any{"color": map[string]any{"type": "string"}}, "required": []any{"color", "name"}})
		testkit.Must(t, err)
		c.Properties = p
	})
	if text := string(n.get(memberToken, "/v2/schemas/image").body); !strings.Contains(text, `"required":["color","name"]`) {
		t.Error(text)
	}
	for body, want := range map[string]string{`{"name": "a"}`: "'color' is a required property", `{"color": "blue"}`: "'name' is a required property"} {
		if r := n.postImage(memberToken, body); r.code != 400 || !strings.Contains(string(r.body), want) {
			t.Errorf("%s: %d %s", body, r.code, r.body)
		}
	}
	id := n.newImage(memberToken, `, "color": "red"`)
	for patch, want := range map[string]int{`{"op": "remove", "path": "/color"}`: 403, `{"op": "add", "path": "/size", "value": "L"}`: 403, `{"op": "replace", "path": "/name", "value": "b"}`: 200} {
		if r := n.patch(memberToken, id, "["+patch+"]"); r.code != want {
			t.Errorf("%s: %d %s", patch, r.code, r.body)
		}
	}
}
