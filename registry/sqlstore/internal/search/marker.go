package search

import (
	"cmp"
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// rangesAfterMarker returns ranges of an index with the images after the marker. NULL has its own if it comes last.
func (f *Finder) rangesAfterMarker(ctx context.Context, q registry.Query, keys []registry.SortKey) ([]engine.Clause, error) {
	values, err := f.loadMarker(ctx, q, keys)
	if err != nil {
		return nil, err
	}
	after := engine.AfterValues(keys, values)
	if first := keys[0]; values[0].Valid && first.Desc && engine.IsNullable(first.Field) {
		return []engine.Clause{engine.Conditions{engine.CompareKey(first, "<=", values[0]), after}.Join(), engine.IsNull(first)}, nil
	}
	return []engine.Clause{after}, nil
}

// loadMarker reads the sort keys of the marker image with full precision.
func (f *Finder) loadMarker(ctx context.Context, q registry.Query, keys []registry.SortKey) ([]engine.Cell, error) {
	var refused error = image.Errorf(image.Invalid, "Invalid marker. Image %s could not be found.", q.Marker)
	if registry.CheckText("id", q.Marker, engine.IDLength) != nil {
		return nil, refused
	}
	c, err := engine.QueryRow(ctx, f.pool,
		"SELECT owner, visibility, deleted, "+engine.SortColumns(keys)+" FROM images WHERE id = ?", q.Marker)
	if err != nil || c == nil {
		return nil, cmp.Or(err, refused)
	}
	m := image.Image{Owner: c[0].StringPtr(), Visibility: image.Visibility(c[1].String)}
	isDeleted := c[2].Bool() // clients delete images while they page
	//mutate:false registry/sqlstore.TestConformance/sqlite/.*list
	if isDeleted && !q.Admin && (q.Project == "" || c[0].String != q.Project) {
		return nil, refused
	}
	visible := m.VisibleTo(q.Project, q.Admin, false)
	if !visible && q.Project != "" {
		_, err := f.queryMember(ctx, f.pool, q.Marker, q.Project)
		if err != nil && image.KindOf(err) != image.NotFound {
			return nil, err
		}
		visible = m.VisibleTo(q.Project, q.Admin, err == nil)
	}
	if !visible {
		return nil, refused
	}
	// The deletion has changed these keys. Their new values would skip or repeat images, and a client that
	// counts while it deletes would then delete the wrong ones.
	isChanged := func(k registry.SortKey) bool { return k.Field == "status" || k.Field == "updated_at" }
	//mutate:false registry/sqlstore.TestConformance/sqlite/.*list
	if isDeleted && slices.ContainsFunc(keys, isChanged) {
		return nil, image.Errorf(image.Invalid, "Invalid marker. Image %s is deleted, so its place in a list by "+
			"status or updated_at is unknown. Read all pages before you delete images.", q.Marker)
	}
	return c[3:], nil
}
