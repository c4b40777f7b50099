package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// removalBatch is the number of removals that a node reads at once.
const removalBatch = 500

// RemoveCachedImages stores removals for all nodes. The update of the counter locks its row,
// so that removals are committed in the order of their numbers, and no node misses one.
func (db *Caches) RemoveCachedImages(ctx context.Context, imageIDs ...string) error {
	for _, id := range imageIDs {
		if err := registry.CheckText("id", id, engine.IDLength); err != nil {
			return err
		}
	}
	return db.write(ctx, "remove cached images", func(w *writer) error {
		for _, id := range imageIDs {
			w.Exec("UPDATE glimpse_cache_counters SET value = value + 1 WHERE name = 'removals'")
			if id == "" { // it includes the earlier ones
				w.Exec("DELETE FROM glimpse_cache_removals")
			}
			w.Exec("INSERT INTO glimpse_cache_removals (id, image_id, requested) SELECT value, ?, "+db.dialect.CurrentTime()+" FROM glimpse_cache_counters WHERE name = 'removals'", id)
		}
		return nil
	})
}

// requestReports changes the number that all nodes read.
func (w *writer) requestReports() {
	w.Exec("UPDATE glimpse_cache_counters SET value = value + 1 WHERE name = 'reports'")
}

// CacheRemovals returns the removals after a number.
func (db *Caches) CacheRemovals(ctx context.Context, after int64) (registry.CacheRemovals, error) {
	defer db.pool.Observe("cache removals")()
	r, err := db.cacheRemovals(ctx, after)
	return r, db.pool.Wrap(ctx, "cache removals", err)
}

func (db *Caches) cacheRemovals(ctx context.Context, after int64) (r registry.CacheRemovals, err error) {
	err = db.pool.QueryRowContext(ctx, "SELECT a.value, b.value FROM glimpse_cache_counters a, glimpse_cache_counters b WHERE a.name = 'removals' AND b.name = 'reports'").Scan(&r.Last, &r.Reports)
	if err != nil || r.Last == after {
		return r, err
	}
	const query = "SELECT id, image_id FROM glimpse_cache_removals WHERE id > ? ORDER BY id LIMIT ?"
	next := after + 1
	for c, err := range engine.ReadRows(ctx, db.pool, query, after, removalBatch) {
		if err != nil {
			return r, err
		}
		imageID := c[1].String
		r.Last = c[0].Int()
		//mutate:replace TestConformance/sqlite/image_caches r.Last != next => r.Last < next
		if r.Last != next || imageID == "" { // the removals in between are too old, or belong to a removal of all images
			r.All = true
		}
		r.Images, next = append(r.Images, imageID), r.Last+1
	}
	if len(r.Images) == 0 || r.All {
		r.All, r.Images = true, nil
		return r, nil
	}
	if r.Keys, err = db.contentKeys(ctx, r.Images); err == nil && len(r.Keys) > 0 {
		r.Kept, err = db.keysOfOtherPins(ctx, r)
	}
	return r, err
}

// ContentKeys returns the cache keys of the content of images.
func (db *Caches) ContentKeys(ctx context.Context, imageIDs ...string) ([]string, error) {
	defer db.pool.Observe("content keys")()
	keys, err := db.contentKeys(ctx, imageIDs)
	return keys, db.pool.Wrap(ctx, "content keys", err)
}

func (db *Caches) contentKeys(ctx context.Context, imageIDs []string) ([]string, error) {
	return engine.QueryStrings(ctx, db.pool, "SELECT DISTINCT c.content_key FROM glimpse_content c JOIN image_locations l ON l.id = c.location_id WHERE l.image_id"+engine.InList(imageIDs), engine.AppendStrings(nil, imageIDs)...)
}

// StartCaching removes the saved list of a node.
func (db *Caches) StartCaching(ctx context.Context, node string) (removals int64, err error) {
	err = db.write(ctx, "start caching", func(w *writer) error {
		w.Exec("DELETE FROM glimpse_cached_objects WHERE node = ?", node)
		w.Exec("UPDATE glimpse_caching_nodes SET api = '' WHERE node = ?", node)
		w.Exec(db.dialect.InsertIgnore()+" glimpse_caching_nodes (node, api, removals, expires) VALUES (?, '', 0, "+db.dialect.CurrentTime()+")", node)
		removals = w.Value("SELECT removals FROM glimpse_caching_nodes WHERE node = ?", node).Int()
		return nil
	})
	return removals, err
}

// PurgeCachingNodes removes the rows of nodes that are away, and old removals.
func (db *Caches) PurgeCachingNodes(ctx context.Context, age time.Duration) (purged int, err error) {
	before := db.dialect.CurrentTime() + " - ?"
	err = db.write(ctx, "purge caching nodes", func(w *writer) error {
		w.Exec("DELETE FROM glimpse_cache_counters WHERE name IN (SELECT "+counterOfNode+" FROM glimpse_caching_nodes n WHERE n.expires <= "+before+")", age.Microseconds())
		purged = int(w.Exec("DELETE FROM glimpse_cached_objects WHERE node IN (SELECT node FROM glimpse_caching_nodes WHERE expires <= "+before+")", age.Microseconds()) +
			w.Exec("DELETE FROM glimpse_caching_nodes WHERE expires <= "+before, age.Microseconds()) +
			w.Exec("DELETE FROM glimpse_cache_removals WHERE requested <= "+before, age.Microseconds()) +
			// A new node has carried out none. Its cache is empty.
			w.Exec("DELETE FROM glimpse_cache_removals WHERE id <= (SELECT MIN(removals) FROM glimpse_caching_nodes)"))
		return nil
	})
	return purged, err
}
