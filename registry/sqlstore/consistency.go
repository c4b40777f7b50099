package sqlstore

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/internal/engine"
)

// usedLocations selects the locations l that need an object.
const usedLocations = "(l.deleted = 0 OR l.status = 'pending_delete')"

// existingImages selects those of a list of ids that are not deleted. Without the plus sign, SQLite uses an index for deleted,
// and reads all images for each list.
const existingImages = "SELECT id FROM images WHERE +deleted = 0 AND id"

// LocationsAfter returns one page of all locations.
func (db *Inventory) LocationsAfter(ctx context.Context, after int64, n int) ([]registry.ImageLocation, error) {
	defer db.pool.Observe("locations after")()
	all, err := db.queryLocations(ctx, "l.id > ? AND "+usedLocations+" ORDER BY l.id LIMIT ?", after, n)
	return all, db.pool.Wrap(ctx, "locations after", err)
}

// StoredCopies is LocationsAfter with the sizes and owners of the images.
func (db *Inventory) StoredCopies(ctx context.Context, after int64, n int) ([]registry.StoredCopy, error) {
	defer db.pool.Observe("stored copies")()
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.StoredCopy, error) {
		created, err := c[9].Time()
		return registry.StoredCopy{
			ImageID: c[4].String, Location: db.parseLocation(c),
			Name: c[5].String, Owner: c[6].String, ImageStatus: c[7].String, Size: c[8].Int(), Created: created,
		}, err
	}, "SELECT l.id, l.value, l.meta_data, l.status, l.image_id, i.name, i.owner, i.status, i.size, i.created_at"+
		" FROM image_locations l JOIN images i ON i.id = l.image_id WHERE l.id > ? AND "+usedLocations+" ORDER BY l.id LIMIT ?", after, n)
	return all, db.pool.Wrap(ctx, "stored copies", err)
}

// StagedCopies is StoredCopies for the data that waits for its import. The ids are those of the uploads.
func (db *Inventory) StagedCopies(ctx context.Context, after int64, n int) ([]registry.StoredCopy, error) {
	defer db.pool.Observe("staged copies")()
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (s registry.StoredCopy, err error) {
		up := db.parseUpload(c)
		s.ImageID, s.Location = up.ImageID, up.Location()
		s.ID, s.Name, s.Owner, s.ImageStatus, s.Size = c[8].Int(), c[9].String, c[10].String, c[11].String, c[12].Int()
		s.Created, err = c[13].Time()
		return s, err
	}, "SELECT "+uploadColumns+", u.id, i.name, i.owner, i.status, i.size, i.created_at FROM glimpse_uploads u"+
		" JOIN images i ON i.id = u.image_id WHERE u.state = 'staged' AND u.id > ? ORDER BY u.id LIMIT ?", after, n)
	return all, db.pool.Wrap(ctx, "staged copies", err)
}

func (db *core) queryLocations(
	ctx context.Context, where string, args ...any,
) (all []registry.ImageLocation, err error) {
	return engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.ImageLocation, error) {
		return registry.ImageLocation{ImageID: c[4].String, Location: db.parseLocation(c)}, nil
	}, "SELECT l.id, l.value, l.meta_data, l.status, l.image_id FROM image_locations l WHERE "+where, args...)
}

// ObjectOwners returns the known facts about the objects of these images.
func (db *Inventory) ObjectOwners(ctx context.Context, imageIDs []string) (o registry.ObjectOwners, err error) {
	defer db.pool.Observe("object owners")()
	in, args := engine.InList(imageIDs), engine.AppendStrings(nil, imageIDs)
	// The uploads are read first. If one completes in between, its location is found.
	if o.Uploads, err = db.queryObjectUploads(ctx, in, args); err == nil {
		o.Locations, err = db.queryLocations(ctx, "l.image_id"+in+" AND "+usedLocations, args...)
	}
	if err == nil {
		o.Existing, err = engine.QueryStrings(ctx, db.pool, existingImages+in, args...)
	}
	return o, db.pool.Wrap(ctx, "object owners", err)
}

func (db *Inventory) queryObjectUploads(
	ctx context.Context, in string, args []any,
) (all []registry.ObjectUpload, err error) {
	return engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.ObjectUpload, error) {
		return registry.ObjectUpload{Upload: db.parseUpload(c), Pending: c[8].Bool()}, nil
	}, "SELECT "+uploadColumns+", u.state <> 'clean' AND (u.state <> 'done' OR i.id IS NULL OR i.deleted = 1)"+
		" FROM glimpse_uploads u LEFT JOIN images i ON i.id = u.image_id WHERE u.image_id"+in, args...)
}

// CountLeftovers counts the rows that PurgeLeftovers removes.
func (db *Inventory) CountLeftovers(ctx context.Context, age time.Duration) (all []registry.TableCount, err error) {
	defer db.pool.Observe("count leftovers")()
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "count leftovers", err)
	}
	for _, l := range leftovers {
		n := 0
		err := db.forEachLeftover(ctx, l, now.Add(-age), func(keys []string) error { n += len(keys); return nil })
		if err != nil {
			return all, db.pool.Wrap(ctx, "count leftovers", err)
		}
		if n > 0 {
			all = append(all, registry.TableCount{Table: l.table, Count: n})
		}
	}
	return all, nil
}

// LocationURLs returns the newest URLs with one of the prefixes. The database can't compare encrypted ones, so all
// are read.
func (db *Inventory) LocationURLs(ctx context.Context, prefixes []string, holder string, n int) (found []secret.Text, err error) {
	defer db.pool.Observe("location urls")()
	where := engine.Conditions{{SQL: "l.deleted = 0"}}
	if !db.urlCipher.HasKey() {
		begins := engine.Clause{}
		for _, p := range prefixes {
			begins.SQL += " OR SUBSTR(l.value, 1, ?) = ?"
			begins.Args = append(begins.Args, utf8.RuneCountInString(p), p)
		}
		where = append(where, engine.Clause{SQL: "(1 = 0" + begins.SQL + ")", Args: begins.Args})
	}
	if holder != "" {
		where = append(where, engine.Clause{SQL: "l.id IN (SELECT location_id FROM glimpse_location_node WHERE node = ?)", Args: []any{holder}})
	}
	all := where.Join()
	for c, err := range engine.ReadRows(ctx, db.pool, "SELECT l.value FROM image_locations l WHERE "+all.SQL+" ORDER BY l.id DESC", all.Args...) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "location urls", err)
		}
		url := db.urlCipher.Decrypt(c[0].String)
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(url.Reveal(), p) }) {
			found = append(found, url)
		}
		if len(found) >= n {
			break
		}
	}
	return found, nil
}

// LocationStores returns the store ids in metadata. Nearly all locations of a store have the same, so each query
// finds the first new text, in less than half the time of DISTINCT.
func (db *Inventory) LocationStores(ctx context.Context, n int) ([]string, error) {
	defer db.pool.Observe("location stores")()
	const text = "COALESCE(meta_data, '')"
	query := "SELECT " + text + " FROM image_locations WHERE deleted = 0"
	var seen []any
	var metadata []map[string]string
	for len(seen) < n {
		q := query
		if len(seen) > 0 {
			q += " AND " + text + " NOT IN (" + engine.Placeholders(len(seen)) + ")"
		}
		texts, err := engine.QueryStrings(ctx, db.pool, q+" LIMIT 1", seen...)
		if err != nil {
			return nil, db.pool.Wrap(ctx, "location stores", err)
		}
		if len(texts) == 0 {
			break
		}
		seen, metadata = append(seen, texts[0]), append(metadata, decodeMetadata(texts[0]))
	}
	return registry.StoreIDs(metadata), nil
}

// StuckImages returns the ids of at most n images that have been saving for registry.StuckAge, and that no node receives. The
// reaper knows only the uploads of Glimpse, so such an image stays if a Glance has crashed.
func (db *Inventory) StuckImages(ctx context.Context, n int) ([]string, error) {
	defer db.pool.Observe("stuck images")()
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "stuck images", err)
	}
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT i.id FROM images i WHERE i.deleted = 0 AND i.status = 'saving'"+
		" AND COALESCE(i.updated_at, i.created_at) < ? AND NOT EXISTS (SELECT 1 FROM glimpse_uploads u WHERE u.image_id = i.id"+
		" AND u.state = 'live' AND u.lease_until > "+db.dialect.CurrentTime()+") ORDER BY i.id LIMIT ?",
		db.dialect.FormatTime(now.Add(-registry.StuckAge)), n)
	return ids, db.pool.Wrap(ctx, "stuck images", err)
}

// ImageSizes returns the sizes by id. It omits images without complete data, and those without a size.
func (db *Inventory) ImageSizes(ctx context.Context, imageIDs []string) (map[string]int64, error) {
	defer db.pool.Observe("image sizes")()
	sizes := map[string]int64{}
	_, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (struct{}, error) {
		sizes[c[0].String] = c[1].Int()
		return struct{}{}, nil
	}, "SELECT id, size FROM images WHERE status IN ('active', 'deactivated') AND size > 0 AND id"+engine.InList(imageIDs),
		engine.AppendStrings(nil, imageIDs)...)
	return sizes, db.pool.Wrap(ctx, "image sizes", err)
}
