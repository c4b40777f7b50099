package metadef

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"glimpse/registry/image"
)

// Maximum lengths in characters.
const (
	maxName        = 80
	maxDescription = 500
	maxOwner       = 255
)

// parseRecord parses a JSON object and checks it. It refuses the members that only the service sets.
func parseRecord[T interface{ check() error }](b []byte, readOnly ...string) (v T, err error) {
	if err := parse(b, &v, append(readOnly, "created_at", "updated_at")...); err != nil {
		return v, err
	}
	return v, v.check()
}

// ParseNamespace parses a namespace with its definitions.
func ParseNamespace(b []byte) (Namespace, error) {
	return parseRecord[Namespace](b, "self", "schema")
}

// ParseAssociation parses an association with a resource type.
func ParseAssociation(b []byte) (Association, error) { return parseRecord[Association](b) }

// ParseObject parses an object.
func ParseObject(b []byte) (Object, error) { return parseRecord[Object](b, "self", "schema") }

// ParseFile parses a file that Glance ships or exports. It can contain null for a missing value.
func ParseFile(b []byte) (Namespace, error) {
	var n Namespace
	if err := decode(b, &n); err != nil {
		return n, err
	}
	return n, n.check()
}

func (n Namespace) check() error {
	if n.Visibility != "" && n.Visibility != Public && n.Visibility != Private {
		return invalid("The visibility of a namespace is public or private.")
	}
	return cmp.Or(checkName("namespace", n.Name), checkText("display_name", n.DisplayName, maxName),
		checkText("description", n.Description, maxDescription), checkText("owner", &n.Owner, maxOwner),
		checkAll(n.ResourceTypes), checkAll(n.Objects), checkAll(n.Tags), checkProperties(n.Properties))
}

func (a Association) check() error {
	return errors.Join(checkName("name of a resource type", a.Name), checkText("prefix", a.Prefix, maxName), checkText("properties_target", a.Target, maxName))
}

func (o Object) check() error {
	if names := slices.Sorted(slices.Values(o.Required)); len(slices.Compact(names)) < len(o.Required) {
		return invalid("The list required contains a name twice.")
	}
	return cmp.Or(checkName("name of an object", o.Name), checkProperties(o.Properties))
}

// ParseProperty parses a property with its name.
func ParseProperty(b []byte) (Property, error) {
	var p Property
	if err := parse(b, &p, "created_at", "updated_at"); err != nil {
		return p, err
	}
	switch {
	case p.Name == nil:
		return p, invalid("'name' is a required property")
	case p.Confidential != nil:
		return p, invalid("'confidential' can be set only together with the namespace.") // as in Glance
	}
	return p, errors.Join(checkName("name of a property", *p.Name), p.check())
}

func checkProperties(all map[string]Property) error {
	for name, p := range all {
		if err := errors.Join(checkName("name of a property", name), p.check()); err != nil {
			return err
		}
	}
	return nil
}

// valueTypes are the types of property values.
var valueTypes = []string{"array", "boolean", "integer", "number", "object", "string"}

func (p Property) check() error {
	switch {
	case p.Title == nil:
		return invalid("'title' is a required property")
	case !slices.Contains(valueTypes, p.Type), p.Items != nil && !slices.Contains(valueTypes, p.Items.Type):
		return invalid("The type of a property is one of array, boolean, integer, number, object and string.")
	case !p.MinLength.isCount(), !p.MaxLength.isCount(), !p.MinItems.isCount(), !p.MaxItems.isCount():
		return invalid("A length or number of items must be an integer that is not negative.")
	}
	//mutate:replace TestParseRefusesWhatGlanceCannotReturn p.Default.text != nil => false
	if p.Default.text != nil && !isASCII(*p.Default.text) {
		return invalid("The default value of a property can contain only ASCII characters.") // Glance could not return the property
	}
	return checkText("name of a property", p.Name, maxName)
}

func isASCII(s string) bool { return utf8.RuneCountInString(s) == len(s) }

// ParseTag parses a tag.
func ParseTag(b []byte) (Tag, error) { return parseRecord[Tag](b) }

// Check returns an error if the name is not valid.
func (t Tag) Check() error { return t.check() }

func (t Tag) check() error { return checkName("name of a tag", t.Name) }

func checkAll[T interface{ check() error }](all []T) error {
	for _, v := range all {
		if err := v.check(); err != nil {
			return err
		}
	}
	return nil
}

// ParseTags parses a list of tags.
func ParseTags(b []byte) ([]Tag, error) {
	var list struct {
		Tags []Tag `json:"tags"`
	}
	if err := parse(b, &list, "created_at", "updated_at"); err != nil {
		return nil, err
	}
	if list.Tags == nil {
		return nil, invalid("'tags' is a required property")
	}
	return list.Tags, checkAll(list.Tags)
}

// parse decodes a JSON object without unknown and read-only members.
func parse(b []byte, to any, readOnly ...string) error {
	if err := scan(b, readOnly); err != nil {
		return err
	}
	return decode(b, to)
}

func decode(b []byte, to any) error {
	if err := json.Unmarshal(b, to, json.RejectUnknownMembers(true)); err != nil {
		if e, ok := errors.AsType[*json.SemanticError](err); ok && e.JSONPointer != "" {
			return image.Wrap(image.Invalid, err,
				fmt.Sprintf("The value of %.300s is not valid, or its name is not known.", e.JSONPointer))
		}
		return image.Wrap(image.Invalid, err, "The request body is not valid.")
	}
	return nil
}

// maxDepth is the nesting of the deepest valid document, with some reserve.
const maxDepth = 16

// scan finds syntax errors, deep nesting, long lists, read-only members, and null, which only a default value can be.
func scan(b []byte, readOnly []string) error {
	d := jsontext.NewDecoder(bytes.NewReader(b))
	// The decoder's StackPointer would copy all outer names for each null.
	for followsDefault := false; ; {
		token, err := d.ReadToken()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return image.Wrap(image.Invalid, err, "Malformed JSON in request body.")
		case d.StackDepth() > maxDepth:
			return invalid("The request body is nested too deeply.")
		}
		if err := image.CheckEntries(d); err != nil {
			return err
		}
		if d.StackDepth() == 1 && isMemberName(d) && slices.Contains(readOnly, token.String()) {
			return image.Errorf(image.Forbidden, "Attribute '%s' is read-only.", token)
		}
		if token.Kind() == 'n' && !followsDefault {
			return invalid("Only the default value of a property can be null.")
		}
		followsDefault = isMemberName(d) && token.String() == "default"
	}
}

// isMemberName reports whether the last token is the name of a member.
func isMemberName(d *jsontext.Decoder) bool {
	kind, length := d.StackIndex(d.StackDepth()) // counts names and values
	return kind == '{' && length%2 == 1
}

func checkName(field, s string) error {
	if s == "" {
		return invalid("The " + field + " can't be empty.")
	}
	return checkText(field, &s, maxName)
}

func checkText(field string, s *string, most int) error {
	if s != nil && utf8.RuneCountInString(*s) > most {
		return image.Errorf(image.Invalid, "The %s is longer than %d characters.", field, most)
	}
	return nil
}

func invalid(msg string) error { return image.Errorf(image.Invalid, "%s", msg) }
