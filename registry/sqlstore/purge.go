package sqlstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/sqlstore/internal/engine"
)

// purgeBatch is the number of keys per transaction.
const purgeBatch = 500

// deadNodeAge is the age at which the row of a failed node is removed.
const deadNodeAge = 24 * time.Hour

// leftover is a table with rows that belong to another table, from which Glance may delete the owners.
type leftover struct {
	table, key string
	where      string // additional condition on the row r, or ""
	owner      owner
}

// conditionOf returns l.where with the time of the database in place of $now.
func (db *core) conditionOf(l leftover) string {
	//mutate:replace proxy/images/operations.TestNameStaysBlockedForLateDeletion db.dialect.CurrentTime() => "9e18"
	return strings.ReplaceAll(l.where, "$now", db.dialect.CurrentTime())
}

// owner is the table that the rows belong to.
type owner struct{ table, key string }

// isGlance reports whether rows are marked as deleted before they go.
func (o owner) isGlance() bool { return !strings.HasPrefix(o.table, engine.TablePrefix) }

var (
	ofImages    = owner{"images", "id"}
	ofLocations = owner{"image_locations", "id"}
	ofContents  = owner{engine.TablePrefix + "content", "content_key"}
	ofUploads   = owner{engine.TablePrefix + "uploads", "token"}
	ofTasks     = owner{"tasks", "id"}
)

// leftovers are in the order of their removal: manifests after contents. TestEachTableIsCleaned knows the other
// tables.
var leftovers = []leftover{
	{engine.TablePrefix + "image_version", "image_id", "", ofImages},
	{engine.TablePrefix + "hashing", "image_id", "", ofImages},
	{copyJobTable, "image_id", "", ofImages},
	{engine.TablePrefix + "pinned_images", "image_id", "", ofImages},
	{engine.TablePrefix + "cache_queue", "image_id", "", ofImages},
	{engine.TablePrefix + "cache_zone_queue", "image_id", "", ofImages},
	{engine.TablePrefix + "keep_copies", "image_id", "", ofImages},
	{engine.TablePrefix + "read_orders", "image_id", "", ofImages},
	{engine.TablePrefix + "tasks", "task_id", "", ofTasks},
	// The reaper needs the other uploads to find data in the stores. A new image can get the id of a purged one, and so its names.
	{engine.TablePrefix + "uploads", "image_id", "r.state = 'clean' AND r.token NOT IN (SELECT token FROM glimpse_names WHERE blocked_until > $now)", ofImages},
	{engine.TablePrefix + "location", "location_id", "", ofLocations},
	{engine.TablePrefix + "location_node", "location_id", "", ofLocations},
	{engine.TablePrefix + "content", "location_id", "", ofLocations},
	{engine.TablePrefix + "location_audits", "location_id", "", ofLocations},
	{engine.TablePrefix + "location_identity", "location_id", "", ofLocations},
	{engine.TablePrefix + "location_checksum", "location_id", "", ofLocations},
	{engine.TablePrefix + "staged", "token", "", ofUploads},
	{engine.TablePrefix + "manifest", "content_key", "r.content_key NOT IN (SELECT content_key FROM glimpse_staged)", ofContents},
	{engine.TablePrefix + "reservation", "token", "", ofUploads},
	{engine.TablePrefix + "kept_objects", "token", "", ofUploads},
	{engine.TablePrefix + "names", "token", "", ofUploads},
}

// PurgeLeftovers removes Glimpse's rows whose owners no longer exist, or were deleted longer than age ago. It also
// soft-deletes expired tasks, as Glance does when it lists tasks.
func (db *Purger) PurgeLeftovers(ctx context.Context, age time.Duration) (registry.Report, error) {
	defer db.pool.Observe("purge leftovers")()
	var r registry.Report
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return r, db.pool.Wrap(ctx, "purge leftovers", err)
	}
	var errs []error
	for n := expiryBatch; n == expiryBatch; {
		var err error
		n, err = db.deleteExpiredTasks(ctx)
		r.Seen, r.Done = r.Seen+n, r.Done+n
		errs = append(errs, err)
	}
	for _, l := range leftovers {
		err := db.forEachLeftover(ctx, l, now.Add(-age), func(keys []string) error {
			if err := pause.ForRequest(ctx); err != nil {
				return err
			}
			removed, err := db.removeLeftovers(ctx, l, keys)
			r.Seen, r.Done = r.Seen+len(keys), r.Done+int(removed)
			return err
		})
		errs = append(errs, db.pool.Wrap(ctx, "purge leftovers", err))
	}
	purgeNodes := func(ctx context.Context) (int, error) { return db.nodes.PurgeNodes(ctx, deadNodeAge) }
	for _, purge := range []func(context.Context) (int, error){
		db.purgeUndeliverable, db.purgeQuotas, db.purgeCalls, db.bindLocations, db.bindChecksums, purgeNodes,
	} {
		n, err := purge(ctx)
		r.Seen, r.Done = r.Seen+n, r.Done+n
		errs = append(errs, db.pool.Wrap(ctx, "purge leftovers", err))
	}
	return r, errors.Join(errs...)
}

// forEachLeftover calls fn with up to purgeBatch keys at a time, in order. With DISTINCT, MariaDB reads the whole
// table each time.
func (db *core) forEachLeftover(ctx context.Context, l leftover, before time.Time, fn func(keys []string) error) error {
	//mutate:replace proxy/images/operations.TestHalfLoadedDatabaseDeletesNothing !loaded => !loaded && false
	if loaded, err := db.seemsLoaded(ctx, l.owner.table); err != nil || !loaded {
		return err
	}
	gone, args := "o."+l.owner.key+" IS NULL", []any(nil)
	if l.owner.isGlance() {
		gone = "(" + gone + " OR o.deleted = 1 AND o.status <> 'pending_delete' AND o.deleted_at <= ?)"
		args = append(args, db.dialect.FormatTime(before))
	}
	if l.where != "" {
		gone += " AND " + db.conditionOf(l)
	}
	after := ""
	for {
		keys, err := engine.QueryStrings(ctx, db.pool, "SELECT r."+l.key+" FROM "+l.table+" r LEFT JOIN "+l.owner.table+" o ON o."+l.owner.key+" = r."+l.key+
			" WHERE "+gone+after+" ORDER BY r."+l.key+" LIMIT ?", append(args, purgeBatch)...)
		if err != nil || len(keys) == 0 {
			return err
		}
		isLast := len(keys) < purgeBatch
		keys = slices.Compact(keys)
		if err := fn(keys); err != nil || isLast {
			return err
		}
		if after != "" {
			args = args[:len(args)-1]
		}
		after, args = " AND r."+l.key+" > ?", append(args, keys[len(keys)-1])
	}
}

// deadTargetAge is the time after which no node is expected to deliver to a target again.
const deadTargetAge = 7 * 24 * time.Hour

// purgeUndeliverable removes the events for targets that are no longer configured.
func (db *Purger) purgeUndeliverable(ctx context.Context) (purged int, err error) {
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return 0, err
	}
	old := now.Add(-deadTargetAge).UnixMicro()
	targets, err := engine.QueryStrings(ctx, db.pool, "SELECT target FROM glimpse_event_target WHERE claimed_until <= ? UNION SELECT DISTINCT target FROM glimpse_events"+
		" WHERE target NOT IN (SELECT target FROM glimpse_event_target) AND occurred <= ?", old, old)
	if err != nil {
		return 0, err
	}
	for _, target := range targets {
		if slices.Contains(db.config.EventTargets, target) {
			continue
		}
		for {
			ids, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM glimpse_events WHERE target = ? ORDER BY id LIMIT ?", target, purgeBatch)
			if err != nil {
				return purged, err
			}
			query, args := "DELETE FROM glimpse_events WHERE id"+engine.InList(ids), engine.AppendStrings(nil, ids)
			if len(ids) == 0 {
				query, args = "DELETE FROM glimpse_event_target WHERE target = ?", []any{target}
			}
			n, err := db.runStatement(ctx, "purge leftovers", query, args...)
			if purged += n; err != nil {
				return purged, err
			}
			if len(ids) == 0 {
				break
			}
		}
	}
	return purged, nil
}

// purgeQuotas removes the rows of projects without images. The next upload creates them again.
func (db *Purger) purgeQuotas(ctx context.Context) (purged int, err error) {
	for _, owned := range []string{"project <> '' AND NOT EXISTS (SELECT 1 FROM images i WHERE i.owner = project", "project = '' AND NOT EXISTS (SELECT 1 FROM images i WHERE i.owner IS NULL"} {
		n, err := db.runStatement(ctx, "purge leftovers", "DELETE FROM glimpse_quota WHERE "+owned+" AND (i.deleted = 0 OR i.status = 'pending_delete'))"+
			" AND project NOT IN (SELECT r.project FROM glimpse_reservation r)")
		if purged += n; err != nil {
			return purged, err
		}
	}
	return purged, nil
}

var errOwned = errors.New("a row is in use again")

// removeLeftovers removes these rows, or none if a key has a new owner, such as a second image with the same content.
// It locks the owners last. A transaction that adds an owner also writes the leftover row, so one transaction waits for the
// other.
func (db *Purger) removeLeftovers(ctx context.Context, l leftover, keys []string) (removed int64, err error) {
	args := engine.AppendStrings(nil, keys)
	where := ""
	if l.where != "" {
		where = " AND " + strings.ReplaceAll(db.conditionOf(l), "r.", "") // DELETE has no alias in SQLite and old MySQL
	}
	live := ""
	if l.owner.isGlance() {
		live = " AND deleted = 0"
	}
	err = db.write(ctx, "purge leftovers", func(w *writer) error {
		removed = w.Exec("DELETE FROM "+l.table+" WHERE "+l.key+engine.InList(keys)+where, args...)
		if w.Row("SELECT 1 FROM "+l.owner.table+" WHERE "+l.owner.key+engine.InList(keys)+live+" LIMIT 1"+db.dialect.ForUpdate(), args...) != nil {
			return engine.CallbackError{Err: errOwned}
		}
		return nil
	})
	if errors.Is(err, errOwned) {
		return 0, nil // the next run removes the others
	}
	return removed, err
}

// deleteLocationData removes Glimpse's rows for a location id. A new location can get the id of a purged one, and must not
// inherit these rows.
func (w locationFacts) deleteLocationData(id int64) {
	for _, l := range leftovers {
		if l.owner == ofLocations {
			w.Exec("DELETE FROM "+l.table+" WHERE "+l.key+" = ?", id)
		}
	}
}

// softDeleted is a table of Glance in which deleted rows stay until a purge.
type softDeleted struct {
	table string
	where string // further conditions on the row r, each after an AND
	info  string // table with further columns of the same rows, or ""
}

// andNo returns the condition that no such row exists. With NOT EXISTS, MariaDB would read the whole table for each batch.
func andNo(rows string) string { return " AND (SELECT COUNT(*) FROM " + rows + ") = 0" }

// Rows of an image that is pending_delete are needed to restore it and to delete its data, and those of a held one to
// read it.
//
//mutate:replace TestPurgeOfGlancesTablesKeepsRowsInUse i.status = 'pending_delete' => 0 = 1
var notPending = andNo("images i WHERE i.id = r.image_id AND i.status = 'pending_delete'") +
	//mutate:replace TestHeldImageOutlivesPurgesAndRestores h.image_id = r.image_id => 0 = 1
	andNo("glimpse_holds h WHERE h.image_id = r.image_id")

var softDeletedTables = []softDeleted{
	{table: "image_properties", where: notPending},
	{table: "image_members", where: notPending},
	{table: "image_tags", where: notPending},
	{table: "image_locations", where: notPending},
	{table: "tasks", info: "task_info"},
}

// softDeletedImages have no other rows, and no data in a store.
var softDeletedImages = softDeleted{table: "images", where: " AND r.status <> 'pending_delete'" +
	andNo("image_properties c WHERE c.image_id = r.id") + andNo("image_members c WHERE c.image_id = r.id") +
	andNo("image_tags c WHERE c.image_id = r.id") + andNo("image_locations c WHERE c.image_id = r.id") +
	andNo("glimpse_uploads u WHERE u.image_id = r.id AND u.state <> 'clean'")}

// PurgeDeleted removes rows from Glance's tables that were deleted longer than age ago, like glance-manage db purge.
// With images, it is also like purge_images_table: new images can then have the same ids.
func (db *Purger) PurgeDeleted(ctx context.Context, age time.Duration, images bool) (removed int, err error) {
	defer db.pool.Observe("purge deleted")()
	tables := softDeletedTables
	if images {
		tables = append(tables[:len(tables):len(tables)], softDeletedImages)
	}
	now, err := db.pool.Now(ctx, db.pool)
	if err != nil {
		return 0, db.pool.Wrap(ctx, "purge deleted", err)
	}
	before := db.dialect.FormatTime(now.Add(-age))
	for _, s := range tables {
		// Each batch begins behind the last one, so the rows that stay are read once. COALESCE selects the primary key.
		query := "SELECT r.id FROM " + s.table + " r WHERE COALESCE(r.deleted, 0) = 1 AND r.deleted_at <= ?" + s.where
		for after, args := "", []any{before, purgeBatch}; ; {
			ids, err := engine.QueryStrings(ctx, db.pool, query+after+" ORDER BY r.id LIMIT ?", args...)
			if err != nil {
				return removed, db.pool.Wrap(ctx, "purge deleted", err)
			}
			if len(ids) == 0 {
				break
			}
			n, err := db.purgeRows(ctx, s, ids)
			removed += n
			if err != nil {
				return removed, err
			}
			after, args = " AND r.id > ?", []any{before, ids[len(ids)-1], purgeBatch}
		}
	}
	return removed, nil
}

func (db *Purger) purgeRows(ctx context.Context, s softDeleted, ids []string) (removed int, err error) {
	err = db.write(ctx, "purge deleted", func(w *writer) error {
		args := engine.AppendStrings(nil, ids)
		if s.info != "" {
			w.Exec("DELETE FROM "+s.info+" WHERE task_id"+engine.InList(ids), args...)
		}
		removed = int(w.Exec("DELETE FROM "+s.table+" WHERE +deleted = 1 AND id"+engine.InList(ids), args...))
		return nil
	})
	return removed, err
}
