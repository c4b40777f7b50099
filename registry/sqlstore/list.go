package sqlstore

import (
	"context"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// List queries the ids of a page, then the records. If they are too large, it loads only some, by their sizes.
func (db *Images) List(ctx context.Context, q registry.Query) ([]image.Image, error) {
	defer db.pool.Observe("list")()
	if err := q.Validate(); err != nil {
		return nil, err
	}
	if q.Limit <= 0 {
		return []image.Image{}, nil
	}
	page, err := db.loadPage(ctx, q)
	return page, db.pool.Wrap(ctx, "list", err)
}

func (db *Images) loadPage(ctx context.Context, q registry.Query) ([]image.Image, error) {
	ids, err := db.finder.FindPage(ctx, q)
	if err != nil {
		return nil, err
	}
	return db.loadListed(ctx, ids, q)
}

// loadListed returns the first of these images, until the page of q is full.
func (db *core) loadListed(ctx context.Context, ids []string, q registry.Query) ([]image.Image, error) {
	// An image that was deleted meanwhile is still returned. A shorter page would look like the last one.
	page := make([]image.Image, 0, len(ids))
	records, fit, err := db.loadWithin(ctx, db.pool, recordQuery{ids: ids, limit: q.MaxBytes})
	if err != nil {
		return nil, err
	}
	for len(ids) > 0 && !q.IsFull(page) {
		n := len(ids)
		if !fit {
			if n, err = db.countFitting(ctx, ids, q.MaxBytes); err != nil {
				return nil, err
			}
			if records, _, err = db.loadWithin(ctx, db.pool, recordQuery{ids: ids[:n]}); err != nil {
				return nil, err
			}
		}
		for _, r := range records {
			page = append(page, r.Image)
		}
		ids = ids[n:]
	}
	return page, nil
}

// walkPage limits the records that ForEachImage has in memory.
var walkPage = registry.Query{Limit: 200, MaxBytes: 4 << 20}

// ForEachImage calls fn for every image of every project, also hidden ones, in the order of their ids. It reads each row
// once. Unlike the pages of List, it continues after an image that was deleted meanwhile.
func (db *Images) ForEachImage(ctx context.Context, fn func(image.Image) error) error {
	const query = "SELECT id FROM images WHERE id > ? AND " + live + " AND COALESCE(status, '') <> 'killed' ORDER BY id LIMIT ?"
	for after := ""; ; {
		ids, err := engine.QueryStrings(ctx, db.pool, query, after, walkPage.Limit)
		if err != nil || len(ids) == 0 {
			return db.pool.Wrap(ctx, "list", err)
		}
		page, err := db.loadListed(ctx, ids, walkPage)
		if err != nil {
			return db.pool.Wrap(ctx, "list", err)
		}
		for _, m := range page {
			if err := fn(m); err != nil {
				return err
			}
		}
		after = ids[len(ids)-1]
		if walkPage.IsFull(page) {
			after = page[len(page)-1].ID
		}
	}
}

// countFitting returns how many images, at least one, have together about limit bytes. 0: no limit.
func (db *core) countFitting(ctx context.Context, ids []string, limit int64) (int, error) {
	if limit <= 0 || len(ids) == 1 {
		return len(ids), nil
	}
	// Subqueries avoid sorting. SQLite would copy the texts to sort them.
	var query strings.Builder
	query.WriteString("SELECT i.id")
	for _, part := range []struct{ table, size string }{
		{"image_properties", "OCTET_LENGTH(value)"}, // names are short
		{"image_tags", "OCTET_LENGTH(value)"},
		{"image_locations", "OCTET_LENGTH(value) + OCTET_LENGTH(meta_data)"},
	} {
		query.WriteString(", (SELECT SUM(64 + " + part.size + ") FROM " + part.table + " c WHERE c.image_id = i.id AND " + live + ")")
	}
	query.WriteString(" FROM images i WHERE i.id IN (" + engine.Placeholders(len(ids)) + ")")
	sizes := make(map[string]int64, len(ids))
	for c, err := range engine.ReadRows(ctx, db.pool, query.String(), engine.AppendStrings(nil, ids)...) {
		if err != nil {
			return 0, err
		}
		sizes[db.dialect.NormalizeID(c[0].String)] = c[1].Int() + c[2].Int() + c[3].Int()
	}
	for i, id := range ids {
		if limit -= sizes[db.dialect.NormalizeID(id)]; limit <= 0 {
			return i + 1, nil
		}
	}
	return len(ids), nil
}
