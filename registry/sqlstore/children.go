package sqlstore

import (
	"cmp"
	"maps"
	"slices"

	"glimpse/registry/image"
)

// sameRecord compares all columns, properties, tags and locations.
func sameRecord(a, b image.Image) bool {
	return slices.EqualFunc(columnValues(a), columnValues(b), equalValues) && maps.Equal(a.Properties, b.Properties) &&
		slices.Equal(a.Tags, b.Tags) && slices.EqualFunc(a.Locations, b.Locations, sameLocation)
}

func sameLocation(a, b image.Location) bool {
	return a.ID == b.ID && a.URL == b.URL && a.Status == b.Status && maps.Equal(a.Metadata, b.Metadata)
}

// equalValues compares two column values. Some are pointers.
func equalValues(a, b any) bool {
	switch x := a.(type) {
	case *string:
		y := b.(*string)
		return x == y || x != nil && y != nil && *x == *y
	case *int64:
		y := b.(*int64)
		return x == y || x != nil && y != nil && *x == *y
	}
	return a == b
}

// updateChildren writes the changed properties, tags and locations.
func (w *writer) updateChildren(old *record, m image.Image) {
	w.updateProperties(old, m)
	w.updateTags(old, m)
	w.updateLocations(old, m)
}

func (w *writer) updateProperties(old *record, m image.Image) {
	for _, name := range sortedNames(old.Properties) {
		if _, keep := m.Properties[name]; !keep {
			w.Exec("UPDATE image_properties SET deleted = 1, deleted_at = ?, updated_at = ? WHERE image_id = ? AND name = ? AND deleted = 0",
				w.TimeText(), w.TimeText(), m.ID, name)
		}
	}
	for _, name := range sortedNames(m.Properties) {
		before, had := old.Properties[name]
		switch value := m.Properties[name]; {
		case !had:
			w.addProperty(m.ID, name, value, len(old.Properties) > 0 || old.Status != "")
		case before != value:
			w.Exec("UPDATE image_properties SET value = ?, updated_at = ? WHERE image_id = ? AND name = ? AND deleted = 0", propertyValue(name, value), w.TimeText(), m.ID, name)
		}
	}
}

// propertyValue returns the value for the database: NULL for a null, as in Glance.
func propertyValue(name, value string) any {
	if value == "" && image.NullableProperty(name) {
		return nil
	}
	return value
}

// addProperty inserts a property. With revive, it reuses a deleted row, because names are unique also among these.
func (w *writer) addProperty(id, name, value string, revive bool) {
	if revive && w.Exec("UPDATE image_properties SET name = ?, value = ?, deleted = 0, deleted_at = NULL, updated_at = ? WHERE image_id = ? AND name = ? AND deleted = 1",
		name, propertyValue(name, value), w.TimeText(), id, name) > 0 {
		return
	}
	w.ExecUnique("The image has a property whose name differs from "+name+" in letter case only.",
		"INSERT INTO image_properties (image_id, name, value, created_at, updated_at, deleted) VALUES (?, ?, ?, ?, ?, 0)", id, name, propertyValue(name, value), w.TimeText(), w.TimeText())
}

func (w *writer) updateTags(old *record, m image.Image) {
	keep, have := toSet(m.Tags), toSet(old.Tags)
	for _, row := range old.tagRows {
		if !keep[row.value] {
			w.Exec("UPDATE image_tags SET deleted = 1, deleted_at = ?, updated_at = ? WHERE id = ?", w.TimeText(), w.TimeText(), row.id)
		}
	}
	for _, tag := range m.Tags {
		if !have[tag] {
			w.Exec("INSERT INTO image_tags (image_id, value, created_at, updated_at, deleted) VALUES (?, ?, ?, ?, 0)", m.ID, tag, w.TimeText(), w.TimeText())
			have[tag] = true
		}
	}
}

func toSet(list []string) map[string]bool {
	set := make(map[string]bool, len(list))
	for _, s := range list {
		set[s] = true
	}
	return set
}

func (w *writer) updateLocations(old *record, m image.Image) {
	find := func(all []image.Location, id int64) int {
		return slices.IndexFunc(all, func(l image.Location) bool { return l.ID == id })
	}
	for _, l := range old.Locations {
		if find(m.Locations, l.ID) < 0 {
			l.Status = string(image.Deleted)
			w.updateLocation(m.ID, l)
		}
	}
	for _, l := range m.Locations {
		switch i := find(old.Locations, l.ID); {
		case l.ID == 0:
			w.insertLocation(m.ID, l)
		case i < 0:
			w.Fail(image.Errorf(image.NotFound, "No location found with ID %d from image %s", l.ID, m.ID))
		case !sameLocation(old.Locations[i], l):
			w.updateLocation(m.ID, l)
		}
	}
}

func (w *writer) insertLocation(id string, l image.Location) {
	if row := w.takePlace(l); row != 0 {
		w.facts().deleteLocationData(row)
		return
	}
	res, err := w.ExecContext(w.Ctx, "INSERT INTO image_locations (image_id, value, meta_data, status, created_at, updated_at, deleted) VALUES (?, ?, ?, ?, ?, ?, 0)",
		id, w.encrypt(l.URL), encodeMetadata(l.Metadata), cmp.Or(l.Status, string(image.Active)), w.TimeText(), w.TimeText())
	if err != nil {
		w.Fail(err)
		return
	}
	row, err := res.LastInsertId()
	w.Fail(err)
	//mutate:delete TestReusedLocationIDHasNoHistory/sqlite
	w.facts().deleteLocationData(row)
}

// updateLocation writes the row of a location. The status decides whether the row is deleted.
func (w *writer) updateLocation(id string, l image.Location) {
	set, args := "value = ?, meta_data = ?, status = ?, updated_at = ?", []any{w.encrypt(l.URL), encodeMetadata(l.Metadata), l.Status, w.TimeText()}
	if l.Status == string(image.Deleted) || l.Status == string(image.PendingDelete) {
		set, args = set+", deleted = 1, deleted_at = ?", append(args, w.TimeText())
	}
	w.Exec("UPDATE image_locations SET "+set+" WHERE id = ? AND image_id = ?", append(args, l.ID, id)...)
}
