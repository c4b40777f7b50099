package jsonpatch

import (
	"errors"
	"fmt"
	"strings"
)

// Media types of patch documents.
const (
	MediaTypeV21 = "application/openstack-images-v2.1-json-patch"
	MediaTypeV20 = "application/openstack-images-v2.0-json-patch"
)

// MaxOperations is the maximum number of operations in one document.
const MaxOperations = 1000

// Kind is the kind of an operation.
type Kind string

// Kinds of operations.
const (
	Add     Kind = "add"
	Replace Kind = "replace"
	Remove  Kind = "remove"
)

// Operation is one operation of a patch document.
type Operation struct {
	Kind   Kind
	Path   []string // without escapes; one component, or more for locations
	Value  any      // decoded JSON; nil for Remove
	Legacy bool     // true: from a v2.0 document, where "add" fails if the property exists
}

// Parse parses the decoded JSON of a patch document with one of the media types. Its errors are written for users.
func Parse(mediaType string, document any) ([]Operation, error) {
	read := parseV21
	if mediaType == MediaTypeV20 {
		read = parseV20
	}
	list, ok := document.([]any)
	if !ok {
		return nil, errors.New("Request body must be a JSON array of operation objects.")
	}
	if len(list) > MaxOperations {
		return nil, fmt.Errorf("A patch has at most %d operations.", MaxOperations)
	}
	ops := make([]Operation, 0, len(list))
	for _, item := range list {
		m, ok := item.(map[string]any)
		if !ok {
			return nil, errors.New("Operations must be JSON objects.")
		}
		op, err := read(m)
		if err != nil {
			return nil, err
		}
		ops = append(ops, op)
	}
	return ops, nil
}

func parseV21(m map[string]any) (Operation, error) {
	kind, ok := m["op"].(string)
	if !ok {
		return Operation{}, errors.New("Unable to find 'op' in JSON Schema change")
	}
	if err := checkKind(kind); err != nil {
		return Operation{}, err
	}
	path, ok := m["path"].(string)
	if !ok {
		return Operation{}, errors.New("Unable to find 'path' in JSON Schema change")
	}
	return completeOperation(Operation{Kind: Kind(kind)}, path, m)
}

// parseV20 parses {"add": "/x", "value": 1}: the kind of the operation is a key.
func parseV20(m map[string]any) (Operation, error) {
	var found []string
	for _, kind := range []Kind{Add, Remove, Replace} {
		if _, ok := m[string(kind)]; ok {
			found = append(found, string(kind))
		}
	}
	if len(found) != 1 {
		return Operation{}, errors.New("Operation objects must contain exactly one member named \"add\", \"remove\", or \"replace\".")
	}
	path, ok := m[found[0]].(string)
	if !ok {
		return Operation{}, errors.New("The path of an operation must be a string.")
	}
	return completeOperation(Operation{Kind: Kind(found[0]), Legacy: true}, path, m)
}

func checkKind(kind string) error {
	switch Kind(kind) {
	case Add, Replace, Remove:
		return nil
	}
	return fmt.Errorf("Operation %.40q is not supported: use add, replace or remove.", kind)
}

func completeOperation(op Operation, path string, m map[string]any) (Operation, error) {
	var err error
	if op.Path, err = parsePointer(path); err != nil {
		return Operation{}, err
	}
	if want := pathLength(op); len(op.Path) != want {
		return Operation{}, fmt.Errorf("Invalid JSON pointer for this resource: `%.255s`", path)
	}
	if op.Kind == Remove {
		return op, nil
	}
	v, ok := m["value"]
	if !ok {
		return Operation{}, fmt.Errorf("Operation \"%s\" requires a member named \"value\".", op.Kind)
	}
	op.Value = v
	return op, nil
}

// pathLength returns the number of parts that the path must have. Locations are replaced as a whole, else one by one.
func pathLength(op Operation) int {
	if op.Path[0] == "locations" && op.Kind != Replace {
		return 2
	}
	return 1
}

// parsePointer parses a JSON pointer (RFC 6901).
func parsePointer(p string) ([]string, error) {
	bad := func(why string) ([]string, error) {
		return nil, fmt.Errorf("Pointer `%.255s` %s", p, why)
	}
	if !strings.HasPrefix(p, "/") {
		return bad("does not start with \"/\".")
	}
	parts := strings.Split(strings.TrimPrefix(p[1:], "/"), "/") // as in Glance, "//a" means "/a"
	for i, part := range parts {
		if part == "" && p != "/" { // "/" is the property with the empty name
			return bad("contains an empty component, \"//\" or a \"/\" at its end.")
		}
		un, ok := unescapeComponent(part)
		if !ok {
			return bad("contains \"~\" not part of a recognized escape sequence.")
		}
		parts[i] = un
	}
	return parts, nil
}

// unescapeComponent replaces ~1 by / and ~0 by ~.
func unescapeComponent(s string) (string, bool) {
	for i := 0; i < len(s); i++ {
		if s[i] == '~' && (i+1 == len(s) || s[i+1] != '0' && s[i+1] != '1') {
			return "", false
		}
	}
	return strings.ReplaceAll(strings.ReplaceAll(s, "~1", "/"), "~0", "~"), true
}
