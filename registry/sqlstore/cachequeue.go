package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// The queue has two tables. Nodes of earlier versions know only the first one, so they never take a
// job for another zone.
const (
	anyZoneQueue = engine.TablePrefix + "cache_queue"
	zoneQueue    = engine.TablePrefix + "cache_zone_queue"
)

// QueueImage adds an image to the queue.
func (db *Caches) QueueImage(ctx context.Context, imageID string, wait time.Duration, zones ...string) error {
	errs := []error{registry.CheckText("id", imageID, engine.IDLength)}
	for _, zone := range zones {
		errs = append(errs, registry.CheckText("zone", zone, maxZone))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if len(zones) == 0 {
		zones = []string{""}
	}
	return db.write(ctx, "queue image", func(w *writer) error {
		w.addCacheJobs(imageID, wait, zones...)
		return nil
	})
}

// maxZone is the length of the longest name of a zone.
const maxZone = 255

// addCacheJobs adds a job for each zone. The zone "" stands for the zone of any node.
func (w *writer) addCacheJobs(imageID string, wait time.Duration, zones ...string) {
	d := w.db.dialect
	for _, zone := range zones {
		queue, column, args := anyZoneQueue, "", []any{imageID, engine.NewToken()}
		if zone != "" {
			queue, column, args = zoneQueue, ", zone", append(args, zone)
		}
		w.Exec(d.InsertIgnore()+" "+queue+" (image_id, token"+column+", tries, due, added) VALUES ("+engine.Placeholders(len(args))+", 0, "+
			d.CurrentTime()+" + ?, "+d.CurrentTime()+")", append(args, wait.Microseconds())...)
	}
}

// warmDelay lets a node end an upload first. Its cache then has the data, and no store is read.
const warmDelay = 2 * time.Second

// recordChange runs in the transaction that changes an image. It stores the events of the change, and a job for each zone and
// each store that must now have the image.
func (w *writer) recordChange(before, after image.Image) {
	c := w.db.config
	warmZones := func(m image.Image) []string {
		if m.Status != image.Active || c.WarmCache == nil {
			return nil
		}
		return c.WarmCache(m)
	}
	if zones := warmZones(after); len(zones) > 0 {
		former := warmZones(before)
		zones = slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return slices.Contains(former, zone) })
		w.addCacheJobs(after.ID, warmDelay, zones...)
	}
	w.keepAfterChange(before, after)
	w.addEvents(c.Events.ImageChanged(&before, after))
}

// QueuedImages returns the ids in the queue.
func (db *Caches) QueuedImages(ctx context.Context) ([]string, error) {
	defer db.pool.Observe("queued images")()
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT image_id FROM (SELECT image_id, added FROM "+anyZoneQueue+" UNION ALL SELECT image_id, added FROM "+zoneQueue+
		") jobs GROUP BY image_id ORDER BY MIN(added), image_id")
	return ids, db.pool.Wrap(ctx, "queued images", err)
}

// QueuedZones returns the zones in which the images of the queue will be read, by the ids of the images.
// The zone "" stands for any zone.
func (db *Caches) QueuedZones(ctx context.Context) (map[string][]string, error) {
	zones := map[string][]string{}
	err := db.pool.RunReadTransaction(ctx, "queued zones", func(tx *sql.Tx) error {
		clear(zones)
		query := "SELECT image_id, '' AS zone FROM " + anyZoneQueue +
			" UNION ALL SELECT image_id, zone FROM " + zoneQueue + " ORDER BY image_id, zone"
		return forEachPair(ctx, tx, query, nil, func(id, zone string) { zones[id] = append(zones[id], zone) })
	})
	return zones, err
}

// UnqueueImages removes images from the queue.
func (db *Caches) UnqueueImages(ctx context.Context, imageID string) (removed int, err error) {
	where, args := "", []any(nil)
	if imageID != "" {
		where, args = " WHERE image_id = ?", []any{imageID}
	}
	err = db.write(ctx, "unqueue images", func(w *writer) error {
		removed = int(w.Value("SELECT COUNT(*) FROM (SELECT image_id FROM "+anyZoneQueue+where+" UNION SELECT image_id FROM "+zoneQueue+where+") jobs", append(args, args...)...).Int())
		w.Exec("DELETE FROM "+anyZoneQueue+where, args...)
		w.Exec("DELETE FROM "+zoneQueue+where, args...)
		return nil
	})
	return removed, err
}

// ClaimCacheJob returns the oldest job for a zone that is due. Jobs for any zone come first.
func (db *Caches) ClaimCacheJob(
	ctx context.Context, zone string, hold time.Duration,
) (j registry.Job, ok bool, err error) {
	if due, err := db.pool.IsTrue(ctx, "claim cache job", db.hasDueJob(anyZoneQueue, "")+" OR "+db.hasDueJob(zoneQueue, " AND zone = ?"), zone); !due {
		return j, false, err
	}
	// The job waits until all live nodes have carried out earlier removals of the image. Otherwise a late removal would drop the
	// newly cached data.
	removed := " AND NOT EXISTS (SELECT 1 FROM glimpse_cache_removals r WHERE r.image_id IN ('', q.image_id) AND r.id >" +
		" (SELECT MIN(n.removals) FROM glimpse_caching_nodes n WHERE n.expires > " + db.dialect.CurrentTime() + "))"
	err = db.write(ctx, "claim cache job", func(w *writer) error {
		if j, ok = w.claimJob(anyZoneQueue, hold, removed); !ok && zone != "" {
			j, ok = w.claimJob(zoneQueue, hold, removed+" AND zone = ?", zone)
		}
		return nil
	})
	return j, ok && err == nil, err
}
