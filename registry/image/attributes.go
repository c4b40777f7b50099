package image

import "slices"

var attributes = []string{
	"id", "name", "status", "visibility", "protected", "os_hidden", "checksum", "os_hash_algo", "os_hash_value", "owner", "size",
	"virtual_size", "container_format", "disk_format", "created_at", "updated_at", "tags", "direct_url", "min_ram", "min_disk", "self",
	"file", "stores", "schema", "locations", "location", "deleted", "deleted_at",
}

// IsAttribute reports whether the Image API uses a name for a field of the record. No custom property can have such a name.
func IsAttribute(name string) bool { return slices.Contains(attributes, name) }
