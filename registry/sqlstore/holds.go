package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// A deleted image is held as long as glimpse_holds has a row for it. Its status is deleted, so users and quotas
// ignore it, and a Glance's scrubber too. Its locations have the status pending_delete, so their data is in use.

// HoldImage creates or renews the hold of a host.
func (db *Disks) HoldImage(ctx context.Context, imageID, host string, withdrawn bool) error {
	if err := registry.CheckText("The name of the host", host, 255); err != nil {
		return err
	}
	return db.holds.add(ctx, holdKey{imageID, withdrawn}, host, func(ctx context.Context, hosts []string) []error {
		return db.holdImage(ctx, imageID, hosts, withdrawn)
	})
}

// holdImage creates or renews the holds of several hosts, and returns the error of each.
func (db *Disks) holdImage(ctx context.Context, imageID string, hosts []string, withdrawn bool) []error {
	errs := make([]error, len(hosts))
	err := db.write(ctx, "hold image", func(w *writer) error {
		clear(errs)
		id, status, deleted, err := w.lockAnyImage(imageID)
		if err != nil {
			return err
		}
		var added []int
		for i, host := range hosts {
			if w.Exec("UPDATE glimpse_holds SET expires = "+db.dialect.CurrentTime()+" + ? WHERE image_id = ? AND host = ?", registry.HoldLife.Microseconds(), id, host) == 0 {
				added = append(added, i)
			}
		}
		if len(added) > 0 {
			w.addHolds(id, hosts, added, errs, status, withdrawn || deleted)
		}
		if deleted && slices.Contains(errs, nil) {
			w.keepDeleted(id)
		}
		return nil
	})
	if err != nil {
		for i := range errs {
			errs[i] = err
		}
	}
	return errs
}

// addHolds adds the holds of the hosts with the indexes in added, or stores refusals in errs. On a withdrawn image,
// they need an earlier one: guests move between hosts.
func (w *writer) addHolds(id string, hosts []string, added []int, errs []error, status image.Status, withdrawn bool) {
	now := w.db.dialect.CurrentTime()
	var refusal error
	if withdrawn {
		if w.Value("SELECT COUNT(*) FROM glimpse_holds WHERE image_id = ? AND expires > "+now, id).Int() == 0 {
			refusal = notFound(id)
		}
	} else if status != image.Active && status != image.Deactivated {
		refusal = image.Errorf(image.Conflict, "The image has the status %s, so no host can use it.", status)
	}
	count := int64(0)
	if refusal == nil {
		w.Exec("DELETE FROM glimpse_holds WHERE image_id = ? AND expires <= "+now, id)
		count = w.Value("SELECT COUNT(*) FROM glimpse_holds WHERE image_id = ?", id).Int()
	}
	for _, i := range added {
		if refusal == nil && count >= registry.MaxHolds {
			refusal = image.Errorf(image.TooLarge, "%d hosts hold the image, which is the maximum.", count)
		}
		if errs[i] = refusal; refusal == nil {
			w.Exec("INSERT INTO glimpse_holds (image_id, host, expires) VALUES (?, ?, "+now+" + ?)"+
				w.db.dialect.OnDuplicateKey("image_id, host", "expires = glimpse_holds.expires"), id, hosts[i], registry.HoldLife.Microseconds())
			count++
		}
	}
	if errs[added[0]] == nil { // otherwise none was added
		// A deletion locks this row before it reads the holds, see removeEndedHolds.
		//mutate:delete TestHoldOnOtherServerKeepsDataOnGalera
		w.incrementVersion(id)
		w.db.markHolds(w.Tx)
	}
}

// keepDeleted makes an image look deleted just now, because "glance-manage db purge" removes old rows.
func (w *writer) keepDeleted(id string) {
	if w.Exec("UPDATE image_locations SET deleted_at = ? WHERE image_id = ? AND status = 'pending_delete'", w.TimeText(), id) == 0 {
		w.Fail(notFound(id)) // a Glance has deleted the image, with its data
	}
	w.Exec("UPDATE images SET deleted_at = ? WHERE id = ? AND status = 'deleted'", w.TimeText(), id)
}

// EndHold makes the hold of a host expire.
func (db *Disks) EndHold(ctx context.Context, imageID, host string) error {
	if registry.CheckText("id", imageID, engine.IDLength) != nil || registry.CheckText("host", host, 255) != nil {
		return nil
	}
	return db.write(ctx, "end hold", func(w *writer) error {
		all, err := engine.QueryStrings(ctx, w, "SELECT host FROM glimpse_holds WHERE image_id = ?", imageID)
		if err != nil {
			return err
		}
		ended, err := registry.EndedHolds(host, all)
		for _, name := range ended {
			w.Exec("UPDATE glimpse_holds SET expires = 0 WHERE image_id = ? AND host = ?", imageID, name)
		}
		return err
	})
}

// HeldImage returns a deleted or deactivated image on which a host has a hold.
func (db *Disks) HeldImage(ctx context.Context, imageID string) (image.Image, error) {
	defer db.pool.Observe("held image")()
	if registry.CheckText("id", imageID, engine.IDLength) != nil {
		return image.Image{}, notFound(imageID)
	}
	m, err := db.queryHeldImage(ctx, imageID)
	return m, db.pool.Wrap(ctx, "held image", err)
}

func (db *Disks) queryHeldImage(ctx context.Context, imageID string) (m image.Image, err error) {
	held, err := engine.QueryRow(ctx, db.pool, "SELECT image_id FROM glimpse_holds WHERE image_id = ? LIMIT 1", imageID)
	if err != nil || held == nil {
		return m, cmp.Or(err, notFound(imageID))
	}
	found, err := db.loadOne(ctx, db.pool, imageID, nil)
	switch {
	case err != nil:
		return m, err
	case !found.deleted && found.Status != image.Deactivated:
		return m, notFound(imageID)
	case !found.deleted:
		return found.Image, nil
	}
	m = found.Image
	m.Status, m.DeletedAt = image.Active, nil
	if m.Locations, err = db.pendingLocations(ctx, db.pool, imageID); err != nil || len(m.Locations) == 0 {
		return m, cmp.Or(err, notFound(imageID))
	}
	for i := range m.Locations {
		m.Locations[i].Status = string(image.Active)
	}
	// The properties say whether the image is signed or encrypted.
	for c, err := range engine.ReadRows(ctx, db.pool, "SELECT name, value FROM image_properties WHERE image_id = ?", imageID) {
		if err != nil {
			return m, err
		}
		m.Properties[c[0].String] = c[1].String
	}
	return m, nil
}

// IsHolder reports whether a user holds an image; see registry.Disks.
func (db *Disks) IsHolder(ctx context.Context, imageID, user string) (bool, error) {
	defer db.pool.Observe("holder of an image")()
	if registry.CheckText("id", imageID, engine.IDLength) != nil {
		return false, nil
	}
	// All names of a user's holds have this end.
	own := "h.host LIKE ? AND h.expires > " + db.dialect.CurrentTime()
	//mutate:replace proxy/api.TestOnlyHolderReadsImageThatBecameHidden i.deleted = 1 => 1 = 1
	counts := "(i.deleted = 1 OR " + own + ")"
	query := "SELECT h.host FROM glimpse_holds h JOIN images i ON i.id = h.image_id WHERE h.image_id = ? AND " + counts
	all, err := engine.QueryStrings(ctx, db.pool, query, imageID, "%"+registry.HoldName("", user))
	return registry.IsHolder(user, all), db.pool.Wrap(ctx, "holder of an image", err)
}

// UnheldImages returns images whose holds have all ended.
func (db *Disks) UnheldImages(ctx context.Context, n int) (ids []string, held int, err error) {
	defer db.pool.Observe("unheld images")()
	ids, err = engine.QueryStrings(ctx, db.pool, "SELECT image_id FROM glimpse_holds GROUP BY image_id HAVING MAX(expires) <= "+db.dialect.CurrentTime()+" LIMIT ?", n)
	if err == nil {
		err = db.pool.QueryRowContext(ctx, "SELECT COUNT(DISTINCT h.image_id) FROM glimpse_holds h JOIN images i ON i.id = h.image_id"+
			" WHERE i.deleted = 1 AND h.expires > "+db.dialect.CurrentTime()).Scan(&held)
	}
	return ids, held, db.pool.Wrap(ctx, "unheld images", err)
}

// RemoveHolds removes the ended holds of an image, and returns the locations that its deletion has left.
func (db *Disks) RemoveHolds(ctx context.Context, imageID string) (m image.Image, err error) {
	err = db.write(ctx, "remove holds", func(w *writer) error {
		m = image.Image{ID: imageID}
		_, status, _, _ := w.lockAnyImage(imageID) // the row may be purged
		if status == image.Deleted {
			w.incrementVersion(imageID)
		}
		if w.removeEndedHolds(imageID) || status != image.Deleted {
			return nil
		}
		found, err := db.loadOne(ctx, w, imageID, nil)
		if err != nil {
			return err
		}
		m = found.Image
		m.Locations, err = db.pendingLocations(ctx, w, m.ID)
		w.releaseLocations(m.ID)
		return err
	})
	return m, err
}

// removeEndedHolds removes the holds of a locked image, unless a host still holds it. The data of the image may be deleted only
// if it returns false.
//
// The servers of a Galera cluster don't share locks. They find a conflict only if another server changes a row that this
// transaction has locked before it reads the holds. A renewed hold changes its own row, and a new one changes the version of the
// record. So the caller must increment the version first if it deletes data.
func (w *writer) removeEndedHolds(id string) (held bool) {
	//mutate:false proxy/images/operations.TestHalfLoadedDatabaseDeletesNothing
	if areHoldsMissing(w.Tx) || w.lacksSettings() { // with this ended hold, the scrubber decides after the load
		w.Exec(w.db.dialect.InsertIgnore()+" glimpse_holds (image_id, host, expires) VALUES (?, '', 0)", id)
		return true
	}
	held = w.Value("SELECT COALESCE(MAX(expires), 0) > "+w.db.dialect.CurrentTime()+" FROM glimpse_holds WHERE image_id = ?"+w.db.dialect.ForUpdate(), id).Bool()
	//mutate:replace TestConformance/sqlite/disks held => false
	if held || w.Err() != nil {
		return true
	}
	w.Exec("DELETE FROM glimpse_holds WHERE image_id = ?", id)
	return false
}

// ReleaseHeldImages makes held images pending_delete, so that Glance's scrubber can delete their data. No node may
// run.
func (db *Disks) ReleaseHeldImages(ctx context.Context) (int, error) {
	return db.runStatement(ctx, "release held images", "UPDATE images SET status = 'pending_delete' WHERE deleted = 1 AND status = 'deleted' AND id IN (SELECT image_id FROM glimpse_holds)"+
		" AND id IN (SELECT image_id FROM image_locations WHERE status = 'pending_delete')")
}

// holdTimeout limits a transaction for the holds of several hosts.
const holdTimeout = 15 * time.Second

// maxHoldBatch limits the hosts in one transaction, so that it ends long before holdTimeout.
const maxHoldBatch = 500

// holdQueue combines the holds of many hosts on an image. One after the other, they would wait for seconds for its
// lock.
type holdQueue struct {
	mu     sync.Mutex
	latest map[holdKey]*holdBatch
}

type holdKey struct {
	image     string
	withdrawn bool
}

// holdBatch contains the holds of one transaction.
type holdBatch struct {
	hosts   []string
	started bool // no further host can join
	done    chan struct{}
	errs    []error // by host; valid after done is closed
}

// add returns the result for a host. One caller runs the transaction for all that have come since the last one.
func (q *holdQueue) add(ctx context.Context, k holdKey, host string, run func(ctx context.Context, hosts []string) []error) error {
	q.mu.Lock()
	b := q.latest[k]
	var previous *holdBatch
	runs := b == nil || b.started || len(b.hosts) == maxHoldBatch
	if runs {
		previous, b = b, &holdBatch{done: make(chan struct{})}
		if q.latest == nil {
			q.latest = map[holdKey]*holdBatch{}
		}
		q.latest[k] = b
	}
	i := len(b.hosts)
	b.hosts = append(b.hosts, host)
	q.mu.Unlock()
	if !runs {
		select {
		case <-b.done:
			return b.errs[i]
		case <-ctx.Done():
			return image.Wrap(image.Unavailable, ctx.Err(), "The image registry did not answer in time.")
		}
	}
	if previous != nil {
		<-previous.done
	}
	q.mu.Lock()
	b.started = true
	q.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdTimeout) // the other hosts need the result, too
	defer cancel()
	b.errs = run(ctx, b.hosts)
	q.mu.Lock()
	if q.latest[k] == b {
		delete(q.latest, k)
	}
	q.mu.Unlock()
	close(b.done)
	return b.errs[i]
}
