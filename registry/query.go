package registry

import (
	"slices"
	"time"

	"glimpse/registry/image"
)

// Query describes one page of an image list. The zero value of a field means no filter.
type Query struct {
	// Project sees its own, public, and with MemberStatus shared images. Admin sees all, but community images of
	// other projects only if Visibility requests them.
	Project string
	Admin   bool

	Visibility   string             // "", "all", or one visibility
	MemberStatus image.MemberStatus // "" means accepted; "all" is allowed
	Hidden       bool               // true: only hidden images; false: only the others
	Owner        *string
	Equals       []FieldFilter // fields and custom properties; all must match
	Ranges       []RangeFilter // for example size_min
	Times        []TimeFilter  // created_at and updated_at
	Tags         []string      // the image must have all of them
	Protected    *bool

	// ExactNames compares the names of properties exactly. MySQL ignores the case, accents and spaces at the end.
	ExactNames bool

	Sort   []SortKey // empty: created_at descending; the id is always the last key
	Marker string    // id of the last image of the previous page; Invalid if the caller neither sees nor owned it
	Limit  int       // 0: the page is empty

	// MaxBytes ends the page with the image that brings the sum of all MemorySize values to it. 0: no limit.
	MaxBytes int64
}

// IsFull reports whether Limit or MaxBytes has ended the page. Then another page may follow.
func (q Query) IsFull(page []image.Image) bool {
	if len(page) >= q.Limit {
		return len(page) > 0
	}
	var size int64
	for _, m := range page {
		size += m.MemorySize()
	}
	return q.MaxBytes > 0 && size >= q.MaxBytes
}

// FieldFilter matches images with one of the values. Field is a custom property, or name, id, status,
// container_format, disk_format, checksum, os_hash_value, os_hash_algo, size, min_disk or min_ram.
type FieldFilter struct {
	Field    string
	Property bool
	Values   []string
}

// RangeFilter limits size, min_disk or min_ram. Both limits are inclusive.
type RangeFilter struct {
	Field    string
	Min, Max *int64
}

// TimeFilter compares created_at or updated_at. Op is gt, gte, eq, neq, lt or lte.
type TimeFilter struct {
	Field string
	Op    string
	At    time.Time
}

// SortKey is one sort key: name, status, container_format, disk_format, size, id, created_at
// or updated_at. NULL comes before every value, as in MySQL and SQLite.
type SortKey struct {
	Field string
	Desc  bool
}

// SortKeys adds created_at and id if they are missing, so that the order is unambiguous. As in Glance, they have the
// direction of a single requested key, and else descend. The id is unique, so the keys end with it: a further key would
// only keep the database from reading an index in order.
func (q Query) SortKeys() []SortKey {
	keys := slices.Clone(q.Sort)
	desc := len(keys) != 1 || keys[0].Desc
	for _, key := range []string{"created_at", "id"} {
		if !slices.ContainsFunc(keys, func(s SortKey) bool { return s.Field == key }) {
			keys = append(keys, SortKey{Field: key, Desc: desc})
		}
	}
	return keys[:1+slices.IndexFunc(keys, func(s SortKey) bool { return s.Field == "id" })]
}

// Validate returns an Invalid error for an unknown field, operator or sort key.
func (q Query) Validate() error {
	for _, e := range q.Equals {
		if !e.Property && !slices.Contains([]string{
			"name", "id", "status", "container_format", "disk_format", "checksum",
			"os_hash_value", "os_hash_algo", "size", "virtual_size", "min_disk", "min_ram",
		}, e.Field) {
			return image.Errorf(image.Invalid, "Unable to filter on %q.", e.Field)
		}
	}
	for _, r := range q.Ranges {
		if !slices.Contains([]string{"size", "virtual_size", "min_disk", "min_ram"}, r.Field) {
			return image.Errorf(image.Invalid, "Unable to filter on a range of %q.", r.Field)
		}
	}
	for _, t := range q.Times {
		if t.Field != "created_at" && t.Field != "updated_at" {
			return image.Errorf(image.Invalid, "Unable to filter on a time of %q.", t.Field)
		}
		if !slices.Contains([]string{"gt", "gte", "eq", "neq", "lt", "lte"}, t.Op) {
			return image.Errorf(image.Invalid, "Unable to filter by unknown operator %q.", t.Op)
		}
	}
	for _, s := range q.Sort {
		if !slices.Contains([]string{
			"name", "status", "container_format", "disk_format", "size", "id", "created_at", "updated_at",
		}, s.Field) {
			return image.Errorf(image.Invalid, "Invalid sort key: %s.", s.Field)
		}
	}
	return nil
}
