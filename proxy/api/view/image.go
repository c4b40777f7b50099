package view

import (
	"strings"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Options select optional attributes of an image.
type Options struct {
	Stores    bool        // true: show the ids of the image's stores
	DirectURL secret.Text // location of the data for direct_url; "": not shown
	Locations bool        // true: show all locations and their metadata
}

// hiddenProperties are never shown.
var hiddenProperties = map[string]bool{"os_glance_stage_host": true}

// Image returns the JSON form of an image.
func Image(m image.Image, o Options) map[string]any {
	v := make(map[string]any, len(m.Properties)+baseAttributes)
	for name, value := range m.Properties {
		switch {
		case hiddenProperties[name]:
		case name == image.ExpectedHashProperty && m.HasData(): // a Glance has left it there, and snapshots would inherit it
		case value == "" && image.NullableProperty(name):
			v[name] = nil
		default:
			v[name] = value
		}
	}
	addBaseAttributes(v, m)
	self := "/v2/images/" + m.ID
	v["self"], v["file"], v["schema"] = self, self+"/file", "/v2/schemas/image"
	if o.Stores {
		if ids := StoreIDs(m); len(ids) > 0 {
			v["stores"] = strings.Join(ids, ",")
		}
	}
	if o.DirectURL != "" {
		v["direct_url"] = o.DirectURL.Reveal()
	}
	if o.Locations {
		v["locations"] = Locations(m)
	}
	return v
}

// baseAttributes is the number of attributes that most images have.
const baseAttributes = 24

func addBaseAttributes(v map[string]any, m image.Image) {
	tags := m.Tags
	if tags == nil {
		tags = []string{}
	}
	v["id"], v["name"], v["status"], v["visibility"], v["owner"] = m.ID, m.Name, m.Status, m.Visibility, m.Owner
	v["size"], v["virtual_size"], v["disk_format"], v["container_format"] = m.Size, m.VirtualSize, m.DiskFormat, m.ContainerFormat
	v["checksum"], v["os_hash_algo"], v["os_hash_value"] = m.Checksum, m.HashAlgo, m.HashValue
	v["min_disk"], v["min_ram"], v["protected"], v["os_hidden"] = m.MinDisk, m.MinRAM, m.Protected, m.Hidden
	v["created_at"], v["updated_at"], v["tags"] = FormatTime(m.CreatedAt), FormatTime(m.UpdatedAt), tags
}

// FormatTime formats a time like the Image API: in UTC, with whole seconds.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05Z") }

// StoreIDs returns the stores that have a copy of the image.
func StoreIDs(m image.Image) (ids []string) {
	for _, l := range m.Locations {
		if id := l.Metadata["store"]; id != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// Locations returns the locations of an image. Their validation_data exists only in requests.
func Locations(m image.Image) []any {
	list := []any{}
	for _, l := range m.Locations {
		meta := l.Metadata
		if meta == nil {
			meta = map[string]string{}
		}
		list = append(list, map[string]any{"url": l.URL.Reveal(), "metadata": meta})
	}
	return list
}

// Member returns the JSON form of an image member.
func Member(m image.Member) map[string]any {
	return map[string]any{
		"image_id": m.ImageID, "member_id": m.MemberID, "status": m.Status,
		"created_at": FormatTime(m.CreatedAt), "updated_at": FormatTime(m.UpdatedAt), "schema": "/v2/schemas/member",
	}
}

// Members returns the JSON form of all members of an image.
func Members(all []image.Member) map[string]any {
	list := make([]any, 0, len(all))
	for _, m := range all {
		list = append(list, Member(m))
	}
	return map[string]any{"members": list, "schema": "/v2/schemas/members"}
}
