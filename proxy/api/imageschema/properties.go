package imageschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"glimpse/proxy/api/view"
	"glimpse/registry/image"
)

// Properties contains the schemas of properties by name. It never changes.
type Properties struct {
	Required []string // attributes and properties that each new image must have

	documents map[string]any
	schemas   map[string]*jsonschema.Schema
}

// New returns Properties for the content of a schema-image.json: {name: schema}, or since Glance 2026.1
// {"properties": {name: schema}, "required": [name]}. It copies the content.
func New(content map[string]any) (*Properties, error) {
	documents, required := content, []string(nil)
	if _, ok := content["properties"]; ok {
		if documents, ok = content["properties"].(map[string]any); !ok {
			return nil, errors.New("properties is not an object with a schema for each name")
		}
		names, ok := content["required"].([]any)
		if !ok && content["required"] != nil {
			return nil, errors.New("required is not a list of names")
		}
		for _, v := range names {
			name, ok := v.(string)
			if !ok {
				return nil, errors.New("required is not a list of names")
			}
			required = append(required, name)
		}
	}
	if documents == nil {
		return nil, errors.New("there are no schemas. Write {} if that is intended")
	}
	text, err := json.Marshal(documents)
	if err != nil {
		return nil, err
	}
	all, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	var shown map[string]any // the numbers in all have a type that clients would receive as a text
	if err := json.Unmarshal(text, &shown); err != nil {
		return nil, err
	}
	p := &Properties{Required: required, documents: map[string]any{}, schemas: map[string]*jsonschema.Schema{}}
	base := view.ImageSchema(nil, nil, nil)["properties"].(map[string]any)
	for name, document := range all.(map[string]any) {
		if _, ok := base[name]; ok {
			return nil, fmt.Errorf("the property %q is an attribute of all images, and its schema can't be changed", name)
		}
		schema, err := compile(document)
		if err != nil {
			return nil, fmt.Errorf("the schema of the property %q: %w", name, err)
		}
		document := shown[name].(map[string]any)
		document["is_base"] = false
		p.documents[name], p.schemas[name] = document, schema
	}
	return p, nil
}

// refuseLoad refuses references to other documents.
type refuseLoad struct{}

func (refuseLoad) Load(url string) (any, error) {
	return nil, errors.New("references to other documents are not supported")
}

func compile(document any) (*jsonschema.Schema, error) {
	object, ok := document.(map[string]any)
	if !ok {
		return nil, errors.New("it is not a JSON object")
	}
	types, isList := object["type"].([]any)
	if !isList {
		types = []any{object["type"]}
	}
	if !slices.Contains(types, any("string")) || slices.ContainsFunc(types, func(t any) bool { return t != "string" && t != "null" }) {
		return nil, errors.New(`image properties are texts, so its type must be "string" or ["null", "string"]`)
	}
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft4)
	c.UseLoader(refuseLoad{})
	const url = "file:///schema.json" // a relative URL would need the working directory
	if err := c.AddResource(url, document); err != nil {
		return nil, err
	}
	return c.Compile(url)
}

// Documents returns the schemas for clients. The caller must not change them.
func (p *Properties) Documents() map[string]any { return p.documents }

// IsDefault reports whether the schemas are those that Glance ships. It ignores descriptions.
func (p *Properties) IsDefault() bool {
	d, err := New(Default())
	return err == nil && len(p.Required) == 0 && reflect.DeepEqual(p.rules(), d.rules())
}

// rules returns the schemas without their descriptions.
func (p *Properties) rules() map[string]any {
	all := map[string]any{}
	for name, document := range p.documents {
		rule := maps.Clone(document.(map[string]any))
		delete(rule, "description")
		all[name] = rule
	}
	return all
}

// CheckRequired returns an error if the description of a new image lacks a required property.
func (p *Properties) CheckRequired(has func(name string) bool) error {
	for _, name := range p.Required {
		if !has(name) {
			return image.Errorf(image.Invalid, "'%.100s' is a required property.", name)
		}
	}
	return nil
}

// Value checks a JSON value and returns its text. Null becomes "". Properties without a schema accept every text.
func (p *Properties) Value(name string, v any) (string, error) {
	text, isText := v.(string)
	schema, ok := p.schemas[name]
	switch {
	case !ok && !isText:
		return "", image.Errorf(image.Invalid, "Invalid value for '%.100s': it is not a string.", name)
	case !ok:
		return text, nil
	}
	if err := schema.Validate(v); err != nil {
		_, reason, _ := strings.Cut(err.Error(), "\n- at '': ")
		return "", image.Wrap(image.Invalid, err, fmt.Sprintf("Invalid value for '%.100s': %.300s.", name, strings.ReplaceAll(reason, "\n", " ")))
	}
	return text, nil
}

// Default returns the schemas that a Glance has without changes of the operator.
func Default() map[string]any {
	text := func(description string) map[string]any {
		return map[string]any{"type": "string", "description": description}
	}
	image := func(description string) map[string]any {
		return map[string]any{
			"type": []string{"null", "string"}, "pattern": image.IDPattern, "description": description,
		}
	}
	deletion := text("Whether the encryption key is deleted together with the image.")
	deletion["enum"] = []string{"on_image_deletion", "do_not_delete"}
	return map[string]any{
		"kernel_id":                image("Image that contains the kernel, for images of the format ami."),
		"ramdisk_id":               image("Image that contains the ramdisk, for images of the format ami."),
		"instance_uuid":            text("Instance from which the image was created. For information only."),
		"architecture":             text("Processor architecture of the operating system."),
		"os_distro":                text("Common name of the operating system distribution."),
		"os_version":               text("Version of the operating system, as specified by the distributor."),
		"description":              text("Description of the image for users."),
		"cinder_encryption_key_id": text("Id of the encryption key in the key manager, for images of encrypted volumes."),

		"cinder_encryption_key_deletion_policy": deletion,
	}
}

// Effect returns one text for all files with the same schemas.
func (p *Properties) Effect() string {
	return fmt.Sprint(slices.Sorted(slices.Values(p.Required)), p.documents)
}
