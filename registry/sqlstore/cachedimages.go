package sqlstore

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"time"

	"glimpse/registry/sqlstore/internal/engine"
)

// lookupBatch is the number of names in a query.
const lookupBatch = 1000

// ImagesWithData looks the images up in the order of the indexes, so that the database reads each page
// once. The plus signs keep SQLite from using the index of deleted, which selects almost all rows.
func (db *Caches) ImagesWithData(
	ctx context.Context, refs map[string][]string,
) (images map[string][]string, err error) {
	keys := map[string][]string{} // by image
	for key, ids := range refs {
		for _, id := range ids {
			keys[id] = append(keys[id], key)
		}
	}
	err = db.pool.RunReadTransaction(ctx, "images with data", func(tx *sql.Tx) error {
		images = map[string][]string{}
		err := forEachBatch(slices.Sorted(maps.Keys(keys)), func(batch []string) error {
			ids, err := engine.QueryStrings(ctx, tx, existingImages+engine.InList(batch), engine.AppendStrings(nil, batch)...)
			for _, id := range ids {
				for _, key := range keys[id] {
					images[key] = append(images[key], id)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		return forEachBatch(slices.Sorted(maps.Keys(refs)), func(batch []string) error {
			query := "SELECT c.content_key, i.id FROM glimpse_content c JOIN image_locations l ON l.id = c.location_id" +
				" JOIN images i ON i.id = l.image_id WHERE +l.deleted = 0 AND +i.deleted = 0 AND c.content_key"
			return forEachPair(ctx, tx, query+engine.InList(batch), batch, func(key, id string) {
				if !slices.Contains(images[key], id) {
					images[key] = append(images[key], id)
				}
			})
		})
	})
	return images, err
}

// UnusedImages returns the ids of images that nobody needs.
func (db *Caches) UnusedImages(ctx context.Context, ids []string, age time.Duration) (unused []string, err error) {
	err = db.pool.RunReadTransaction(ctx, "unused images", func(tx *sql.Tx) error {
		unused = nil
		return forEachBatch(ids, func(batch []string) error {
			args := append(engine.AppendStrings(nil, batch), db.dialect.FormatTime(time.Now().Add(-age)))
			used, err := engine.QueryStrings(ctx, tx, "SELECT id FROM images WHERE id"+engine.InList(batch)+" AND (deleted = 0 OR deleted_at > ?) UNION SELECT image_id FROM glimpse_holds WHERE image_id"+engine.InList(batch), engine.AppendStrings(args, batch)...)
			for _, id := range batch {
				if !slices.Contains(used, id) {
					unused = append(unused, id)
				}
			}
			return err
		})
	})
	return unused, err
}

func forEachBatch(all []string, fn func([]string) error) error {
	for batch := range slices.Chunk(all, lookupBatch) {
		if err := fn(batch); err != nil {
			return err
		}
	}
	return nil
}

// ImageNames returns the names of images by their ids. Images without a name are missing.
func (db *Caches) ImageNames(ctx context.Context, ids []string) (map[string]string, error) {
	names := map[string]string{}
	err := db.pool.RunReadTransaction(ctx, "image names", func(tx *sql.Tx) error {
		clear(names)
		return forEachBatch(ids, func(batch []string) error {
			query := "SELECT id, name FROM images WHERE name IS NOT NULL AND id" + engine.InList(batch)
			return forEachPair(ctx, tx, query, batch, func(id, name string) { names[id] = name })
		})
	})
	return names, err
}

// forEachPair calls fn for each row of a query with two columns.
func forEachPair(ctx context.Context, q engine.Querier, query string, args []string, fn func(a, b string)) error {
	for c, err := range engine.ReadRows(ctx, q, query, engine.AppendStrings(nil, args)...) {
		if err != nil {
			return err
		}
		fn(c[0].String, c[1].String)
	}
	return nil
}
