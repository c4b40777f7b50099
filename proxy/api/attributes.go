package api

import (
	"math"
	"slices"
	"strings"

	"glimpse/registry/image"
)

// Attributes that create and patch requests treat differently from custom properties.
var (
	readOnlyAttributes = []string{
		"status", "size", "checksum", "created_at", "updated_at", "virtual_size", "os_hash_algo", "os_hash_value",
		"direct_url", "self", "file", "schema", "stores",
	}
	reservedAttributes = []string{"location", "deleted", "deleted_at"}
	writableAttributes = []string{
		"name", "visibility", "protected", "os_hidden", "owner", "container_format", "disk_format", "min_disk", "min_ram", "tags",
	}
	// Tools that copy an image send these values of the original. Glance ignores the first two, and the tools don't
	// know the others. No record stores them: a claimed hash proves nothing about the data that will arrive.
	ignoredInCreate = append([]string{"os_hash_algo", "os_hash_value"}, ownProperties...)
	ownProperties   = []string{
		image.VerifiedHashProperty, image.RefusedHashProperty,
		image.UploadedSizeProperty, image.UploadedChecksumProperty, image.UploadedHashProperty,
		image.NotConvertedProperty, image.MisnamedProperty,
	}
)

// checkWritable returns an error if no user may set the attribute.
func checkWritable(name string) error {
	switch {
	case slices.Contains(readOnlyAttributes, name):
		return image.Errorf(image.Forbidden, "Attribute '%s' is read-only.", name)
	case slices.Contains(reservedAttributes, name):
		return image.Errorf(image.Forbidden, "Attribute '%s' is reserved.", name)
	case strings.HasPrefix(name, "os_glance"):
		return image.Errorf(image.Forbidden, "Attribute '%s' is reserved for the service itself.", truncate(name))
	}
	return nil
}

// setAttribute sets a writable attribute or a custom property to a JSON value.
func (s *Server) setAttribute(m *image.Image, name string, v any) (err error) {
	switch name {
	case "name":
		m.Name, err = asNullableString(name, v)
	case "owner":
		m.Owner, err = asNullableString(name, v)
	case "container_format":
		m.ContainerFormat, err = asNullableString(name, v)
	case "disk_format":
		m.DiskFormat, err = asNullableString(name, v)
	case "visibility":
		var visibility string
		visibility, err = asString(name, v)
		m.Visibility = image.Visibility(visibility)
	case "protected":
		m.Protected, err = asBool(name, v)
	case "os_hidden":
		m.Hidden, err = asBool(name, v)
	case "min_disk":
		m.MinDisk, err = asInteger(name, v)
	case "min_ram":
		m.MinRAM, err = asInteger(name, v)
	case "tags":
		m.Tags, err = asTags(v)
	default:
		return s.setProperty(m, name, v)
	}
	return err
}

// setProperty sets a custom property. Null becomes the empty string: see image.NullableProperty.
func (s *Server) setProperty(m *image.Image, name string, v any) error {
	text, err := s.cfg.Properties.Value(name, v)
	if err != nil {
		return err
	}
	if m.Properties == nil {
		m.Properties = map[string]string{}
	}
	m.Properties[name] = text
	return nil
}

func invalidValue(name, want string) error {
	return image.Errorf(image.Invalid, "Invalid value for '%s': it is not %s.", truncate(name), want)
}

func asString(name string, v any) (string, error) {
	s, ok := v.(string)
	if !ok {
		return "", invalidValue(name, "a string")
	}
	return s, nil
}

func asNullableString(name string, v any) (*string, error) {
	if v == nil {
		return nil, nil
	}
	s, err := asString(name, v)
	return &s, err
}

func asBool(name string, v any) (bool, error) {
	b, ok := v.(bool)
	if !ok {
		return false, invalidValue(name, "a boolean")
	}
	return b, nil
}

func asInteger(name string, v any) (int64, error) {
	f, ok := v.(float64)
	if !ok || f != math.Trunc(f) || math.Abs(f) > 1<<53 {
		return 0, invalidValue(name, "an integer")
	}
	return int64(f), nil
}

// asTags converts a list of tags and removes duplicates.
func asTags(v any) ([]string, error) {
	list, ok := v.([]any)
	if !ok {
		return nil, invalidValue("tags", "an array")
	}
	tags, known := []string{}, make(map[string]bool, len(list))
	for _, item := range list {
		s, err := asString("tags", item)
		if err != nil {
			return nil, err
		}
		if !known[s] {
			known[s] = true
			tags = append(tags, s)
		}
	}
	return tags, nil
}

// checkQuota returns an error if n is greater than limit. A negative limit means no limit.
func checkQuota(what string, n, limit int) error {
	if limit >= 0 && n > limit {
		return image.Errorf(image.TooLarge, "The limit has been exceeded on the number of allowed image %s. Attempted: %d, Maximum: %d", what, n, limit)
	}
	return nil
}
