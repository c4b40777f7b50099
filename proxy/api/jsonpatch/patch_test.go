package jsonpatch

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestParseBothMediaTypes(t *testing.T) {
	for name, c := range map[string]struct {
		media, body string
		want        []Operation
	}{
		"empty": {MediaTypeV21, `[]`, []Operation{}},
		"v2.1": {MediaTypeV21, `[{"op":"add","path":"/a~1b~0c","value":"x"},{"op":"remove","path":"/y","value":1},{"op":"replace","path":"/tags","value":["a"]}]`, []Operation{
			{Kind: Add, Path: []string{"a/b~c"}, Value: "x"}, {Kind: Remove, Path: []string{"y"}}, {Kind: Replace, Path: []string{"tags"}, Value: []any{"a"}},
		}},
		"v2.0": {MediaTypeV20, `[{"add":"/x","value":null},{"remove":"/y"}]`, []Operation{
			{Kind: Add, Path: []string{"x"}, Legacy: true}, {Kind: Remove, Path: []string{"y"}, Legacy: true},
		}},
		"locations": {MediaTypeV21, `[{"op":"add","path":"/locations/-","value":{"url":"u"}}]`, []Operation{
			{Kind: Add, Path: []string{"locations", "-"}, Value: map[string]any{"url": "u"}},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Parse(c.media, decode(t, c.body))
			if err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}

func decode(t *testing.T, text string) (v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestParseRefusesInvalidDocuments(t *testing.T) {
	for name, body := range map[string]string{
		"object":           `{}`,
		"list of strings":  `["x"]`,
		"no op":            `[{"path":"/x","value":1}]`,
		"op is a number":   `[{"op":1,"path":"/x","value":1}]`,
		"no path":          `[{"op":"add","value":1}]`,
		"no value":         `[{"op":"add","path":"/x"}]`,
		"test":             `[{"op":"test","path":"/x","value":1}]`,
		"move":             `[{"op":"move","path":"/x","from":"/y"}]`,
		"copy":             `[{"op":"copy","path":"/x","from":"/y"}]`,
		"no slash":         `[{"op":"add","path":"x","value":1}]`,
		"empty path":       `[{"op":"add","path":"","value":1}]`,
		"only slashes":     `[{"op":"add","path":"//","value":1}]`,
		"three slashes":    `[{"op":"add","path":"///x","value":1}]`,
		"slash at the end": `[{"op":"add","path":"/x/","value":1}]`,
		"too deep":         `[{"op":"add","path":"/x/y","value":1}]`,
		"a location's url": `[{"op":"replace","path":"/locations/0/url","value":"u"}]`,
		"one location":     `[{"op":"replace","path":"/locations/0","value":{}}]`,
		"no position":      `[{"op":"add","path":"/locations","value":[]}]`,
		"all locations":    `[{"op":"remove","path":"/locations"}]`,
		"bad escape":       `[{"op":"add","path":"/x~2","value":1}]`,
		"tilde at the end": `[{"op":"add","path":"/x~","value":1}]`,
		"too many":         `[` + strings.Repeat(`{"op":"remove","path":"/x"},`, MaxOperations) + `{"op":"remove","path":"/x"}]`,
	} {
		t.Run(name, func(t *testing.T) {
			if ops, err := Parse(MediaTypeV21, decode(t, body)); err == nil {
				t.Errorf("accepted: %+v", ops)
			}
		})
	}
	for name, body := range map[string]string{
		"two operations in one": `[{"add":"/x","remove":"/x","value":1}]`,
		"the new form":          `[{"op":"add","path":"/x","value":1}]`,
		"unknown":               `[{"test":"/x","value":1}]`,
		"path is a number":      `[{"add":1,"value":1}]`,
	} {
		t.Run("v2.0 "+name, func(t *testing.T) {
			if ops, err := Parse(MediaTypeV20, decode(t, body)); err == nil {
				t.Errorf("accepted: %+v", ops)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{
		`[]`, `[{"op":"add","path":"/a~1b","value":{"x":[1,2,null,true,"s"]}}]`, `[{"replace":"/x","value":1e400}]`, `[{"op":"remove","path":"/locations/0"}]`,
		`[{"op":"add","path":"/x","value":"\ud800"}]`, `{"a":1`, `[[[[`, "[{\"op\":\"\x00\"}]",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, body string) {
		if json.Unmarshal([]byte(body), new(any)) != nil {
			return
		}
		for _, media := range []string{MediaTypeV21, MediaTypeV20} {
			ops, err := Parse(media, decode(t, body))
			if err != nil {
				continue
			}
			again, err := Parse(MediaTypeV21, decode(t, encodeV21(t, ops)))
			if err != nil {
				t.Fatalf("what was read can't be written: %v", err)
			}
			for i := range again {
				again[i].Legacy = ops[i].Legacy
			}
			if !reflect.DeepEqual(ops, again) {
				t.Fatalf("%+v became %+v", ops, again)
			}
		}
	})
}

// encodeV21 encodes operations with the v2.1 media type.
func encodeV21(t *testing.T, ops []Operation) string {
	t.Helper()
	list := make([]map[string]any, 0, len(ops))
	for _, op := range ops {
		path := ""
		for _, p := range op.Path {
			path += "/" + strings.ReplaceAll(strings.ReplaceAll(p, "~", "~0"), "/", "~1")
		}
		m := map[string]any{"op": string(op.Kind), "path": path}
		if op.Kind != Remove {
			m["value"] = op.Value
		}
		list = append(list, m)
	}
	b, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
