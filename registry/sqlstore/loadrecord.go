package sqlstore

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/urlcipher"
)

// One statement loads the whole record, so that its parts fit together without a transaction. They are joined by
// UNION ALL. The first column contains the part, which determines the meaning of the others.
const (
	partImage = iota
	partProperty
	partTag
	partLocation
	partVersion
)

// imageColumns are the writable columns of an image, in the order of the query.
var imageColumns = []string{
	"name", "status", "visibility", "owner", "size", "virtual_size", "disk_format", "container_format",
	"checksum", "os_hash_algo", "os_hash_value", "min_disk", "min_ram", "protected", "os_hidden",
}

// rowWidth is the number of columns of the union.
var rowWidth = 2 + len(imageColumns) + 4

// partWidths is the number of columns that each part uses. The others are NULL.
var partWidths = [partVersion + 1]int{partImage: rowWidth, partProperty: 5, partTag: 4, partLocation: 6, partVersion: 3}

// record is an image with additional values from its rows.
type record struct {
	image.Image
	deleted bool
	tagRows []tagRow
	onlyTag *string // see recordQuery

	keepsTime bool // a change leaves updated_at alone
}

type tagRow struct {
	id    int64
	value string
}

// live selects rows that are not deleted. COALESCE hides the index of the column. SQLite would use it instead of that
// of image_id, and read almost the whole table.
const live = "COALESCE(deleted, 1) = 0"

// recordQuery selects records.
type recordQuery struct {
	ids     []string
	limit   int64   // the images must have fewer bytes; 0: no limit
	onlyTag *string // the tag that is loaded, if the image has it; nil: all tags
}

// sql returns the statement and its arguments.
func (q recordQuery) sql() (string, []any) {
	in := "IN (" + engine.Placeholders(len(q.ids)) + ")"
	var args []any
	tags := ""
	for part := range partVersion + 1 {
		args = engine.AppendStrings(args, q.ids)
		if part == partTag && q.onlyTag != nil {
			tags, args = " AND value = ?", append(args, *q.onlyTag)
		}
	}
	pad := func(part int) string { return strings.Repeat(", NULL", rowWidth-partWidths[part]) }
	return "SELECT 0, id, " + strings.Join(imageColumns, ", ") + ", created_at, updated_at, deleted_at, deleted FROM images WHERE id " + in +
		" UNION ALL SELECT 1, image_id, id, name, value" + pad(partProperty) + " FROM image_properties WHERE " + live + " AND image_id " + in +
		" UNION ALL SELECT 2, image_id, id, value" + pad(partTag) + " FROM image_tags WHERE " + live + " AND image_id " + in + tags +
		" UNION ALL SELECT 3, image_id, id, value, meta_data, status" + pad(partLocation) + " FROM image_locations WHERE " + live + " AND image_id " + in +
		" UNION ALL SELECT 4, image_id, version" + pad(partVersion) + " FROM glimpse_image_version WHERE image_id " + in, args
}

// imageRows contains the rows of one image by part.
type imageRows [partVersion + 1][][]engine.Cell

// loadWithin returns the existing images in the order of their ids, including deleted ones. fit is false if their size reaches
// the limit of the query.
func (db *core) loadWithin(ctx context.Context, q engine.Querier, what recordQuery) (records []*record, fit bool, err error) {
	if len(what.ids) == 0 {
		return nil, true, nil
	}
	found := make(map[string]*imageRows, len(what.ids))
	size := int64(0)
	query, args := what.sql()
	for c, err := range engine.ReadRows(ctx, q, query, args...) {
		if err != nil {
			return nil, false, err
		}
		if size += childSize(c); what.limit > 0 && size >= what.limit && len(what.ids) > 1 {
			return nil, false, nil
		}
		id, part := db.dialect.NormalizeID(c[1].String), c[0].Int()
		if found[id] == nil {
			found[id] = &imageRows{}
		}
		found[id][part] = append(found[id][part], slices.Clone(c[:partWidths[part]]))
	}
	for _, id := range what.ids {
		p := found[db.dialect.NormalizeID(id)]
		if p == nil || len(p[partImage]) == 0 {
			continue
		}
		r, err := p.buildRecord(db.urlCipher)
		if err != nil {
			return nil, false, err
		}
		r.onlyTag = what.onlyTag
		records = append(records, r)
	}
	return records, true, nil
}

// childSize returns the size of a property, tag or location, as countFitting calculates it.
func childSize(c []engine.Cell) int64 {
	switch c[0].Int() {
	case partProperty:
		return int64(64 + len(c[4].String))
	case partTag:
		return int64(64 + len(c[3].String))
	case partLocation:
		return int64(64 + len(c[3].String) + len(c[4].String))
	}
	return 0
}

func (p *imageRows) buildRecord(u urlcipher.Cipher) (*record, error) {
	r, err := parseImageRow(p[partImage][0])
	if err != nil {
		return nil, err
	}
	for _, rows := range p[partProperty : partLocation+1] {
		slices.SortFunc(rows, func(a, b []engine.Cell) int { return cmp.Compare(a[2].Int(), b[2].Int()) })
	}
	for _, c := range p[partProperty] {
		r.Properties[c[3].String] = c[4].String // "" for NULL
	}
	known := make(map[string]bool, len(p[partTag]))
	for _, c := range p[partTag] {
		r.tagRows = append(r.tagRows, tagRow{c[2].Int(), c[3].String})
		if !known[c[3].String] {
			known[c[3].String] = true
			r.Tags = append(r.Tags, c[3].String)
		}
	}
	for _, c := range p[partLocation] {
		r.Locations = append(r.Locations, image.Location{
			ID: c[2].Int(), URL: u.Decrypt(c[3].String), Metadata: decodeMetadata(c[4].String), Status: c[5].String,
		})
	}
	for _, c := range p[partVersion] {
		r.Version = c[2].Int()
	}
	return r, nil
}

func parseImageRow(c []engine.Cell) (*record, error) {
	v := c[2:]
	r := &record{
		ID: c[1].String, Name: v[0].StringPtr(), Status: image.Status(v[1].String), Visibility: image.Visibility(v[2].String),
		Owner: v[3].StringPtr(), Size: v[4].IntPtr(), VirtualSize: v[5].IntPtr(), DiskFormat: v[6].StringPtr(), ContainerFormat: v[7].StringPtr(),
		Checksum: v[8].StringPtr(), HashAlgo: v[9].StringPtr(), HashValue: v[10].StringPtr(), MinDisk: v[11].Int(), MinRAM: v[12].Int(),
		Protected: v[13].Bool(), Hidden: v[14].Bool(), Properties: map[string]string{},
	}
	var err, deletedErr error
	r.CreatedAt, r.UpdatedAt, err = rowTimes(v[15], v[16])
	r.DeletedAt, deletedErr = v[17].TimePtr()
	r.deleted = v[18].Bool()
	return r, cmp.Or(err, deletedErr)
}

// columnValues returns the values of imageColumns.
func columnValues(m image.Image) []any {
	return []any{
		m.Name, string(m.Status), string(m.Visibility), m.Owner, m.Size, m.VirtualSize, m.DiskFormat, m.ContainerFormat,
		m.Checksum, m.HashAlgo, m.HashValue, m.MinDisk, m.MinRAM, m.Protected, m.Hidden,
	}
}

// sortedNames returns the keys in order, in which concurrent writers lock the rows.
func sortedNames(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }

// decodeMetadata keeps values that are not strings as JSON. Invalid JSON becomes empty metadata.
func decodeMetadata(text string) map[string]string {
	var raw map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &raw) != nil {
		return map[string]string{}
	}
	m := make(map[string]string, len(raw))
	for k, v := range raw {
		var s string
		if json.Unmarshal(v, &s) == nil {
			m[k] = s
		} else {
			m[k] = string(v)
		}
	}
	return m
}

// encodeMetadata writes JSON as Python does: with spaces after colons and commas, and in ASCII.
func encodeMetadata(m map[string]string) string {
	var b strings.Builder
	b.WriteByte('{')
	for i, k := range sortedNames(m) {
		if i > 0 {
			b.WriteString(", ")
		}
		writeJSONString(&b, k)
		b.WriteString(": ")
		writeJSONString(&b, m[k])
	}
	b.WriteByte('}')
	return b.String()
}

func writeJSONString(b *strings.Builder, s string) {
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r >= 0x20 && r < 0x7f:
			b.WriteRune(r)
		default:
			engine.WriteEscaped(b, r)
		}
	}
	b.WriteByte('"')
}

// rowTimes returns the times of a row's creation and last change, in whole seconds.
func rowTimes(created, updated engine.Cell) (first, last time.Time, err error) {
	first, err = created.Time()
	last, lastErr := updated.Time()
	if last.IsZero() {
		last = first
	}
	return first.Truncate(time.Second), last.Truncate(time.Second), cmp.Or(err, lastErr)
}
