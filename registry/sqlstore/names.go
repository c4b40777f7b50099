package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// A public name can be used again and again, and stores can't check a lease. So an upload gets the name only if no
// other node can still have a permission to write or delete it. The table glimpse_names records these permissions,
// under the lock of the image.

// nameState is the relation of an upload to a public name.
type nameState string

const (
	nameReserved nameState = "reserved" // unfinished data may have the name
	nameClaimed  nameState = "claimed"  // the object may have the name; only its identity tells
	nameOwned    nameState = "owned"    // the name is the locator of staged data
	nameDeleting nameState = "deleting" // one node was permitted to delete the object
	nameResting  nameState = "resting"  // a node with a permission may be stalled, so the name is blocked for nameRest
)

// nameRest is the time after which no stalled node and no delayed request is expected to reach a store any more.
const nameRest = 24 * time.Hour

// isUnsettledName selects the names n under which an upload may have data besides its locator.
const isUnsettledName = "n.state IN ('reserved', 'claimed')"

// nameRow is a row of glimpse_names. The zero value means that the upload has none.
type nameRow struct {
	registry.PublicName
	state   nameState
	blocked bool
}

func (n nameRow) isUnsettled() bool { return n.state == nameReserved || n.state == nameClaimed }

// namedUpload is an upload with its row in glimpse_names.
type namedUpload struct {
	registry.Upload
	name nameRow
}

// queryNames returns the uploads u that match a condition.
func (db *core) queryNames(ctx context.Context, q engine.Querier, where string, args ...any) ([]namedUpload, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (namedUpload, error) {
		name := registry.PublicName{URL: db.urlCipher.Decrypt(c[8].String), Identity: c[9].String}
		return namedUpload{db.parseUpload(c), nameRow{name, nameState(c[10].String), c[11].Bool()}}, nil
	}, "SELECT "+uploadColumns+", n.locator, n.identity, n.state, COALESCE(n.blocked_until, 0) > "+db.dialect.CurrentTime()+
		" FROM glimpse_uploads u LEFT JOIN glimpse_names n ON n.token = u.token WHERE "+where, args...)
}

func (w *writer) loadName(token string) nameRow {
	c := w.Row("SELECT locator, identity, state FROM glimpse_names WHERE token = ?", token)
	if c == nil {
		return nameRow{}
	}
	name := registry.PublicName{URL: w.db.urlCipher.Decrypt(c[0].String), Identity: c[1].String}
	return nameRow{PublicName: name, state: nameState(c[2].String)}
}

// saveName stores the row of an upload. For the time block, no other upload gets the name.
func (w *writer) saveName(token string, name registry.PublicName, state nameState, block time.Duration) {
	until := int64(0)
	if block > 0 {
		until = w.Now().Add(block).UnixMicro()
	}
	values := []any{w.encrypt(name.URL), name.Identity, string(state), until}
	w.Exec("INSERT INTO glimpse_names (token, locator, identity, state, blocked_until) VALUES (?, ?, ?, ?, ?)"+
		w.db.dialect.OnDuplicateKey("token", "locator = ?, identity = ?, state = ?, blocked_until = ?"),
		slices.Concat([]any{token}, values, values)...)
}

// LoadUpload returns an upload and its unsettled name.
func (db *Uploads) LoadUpload(
	ctx context.Context, token string,
) (up registry.Upload, name registry.PublicName, err error) {
	defer db.pool.Observe("load upload")()
	all, err := db.queryNames(ctx, db.pool, "u.token = ?", token)
	if err != nil || len(all) == 0 {
		return up, name, cmp.Or(db.pool.Wrap(ctx, "load upload", err), errUploadOver())
	}
	if all[0].name.isUnsettled() {
		name = all[0].name.PublicName
	}
	return all[0].Upload, name, nil
}

// MayHaveData reports whether an upload of the image is not clean.
func (db *Uploads) MayHaveData(ctx context.Context, imageID string) (bool, error) {
	defer db.pool.Observe("uploads with data")()
	all, err := db.uploadsOf(ctx, db.pool, imageID,
		registry.UploadLive, registry.UploadStaged, registry.UploadDone, registry.UploadFailed)
	return len(all) > 0, db.pool.Wrap(ctx, "uploads with data", err)
}

// ReserveName records that an upload writes unfinished data under a name.
func (db *Uploads) ReserveName(ctx context.Context, token string, name registry.PublicName) error {
	return db.takeName(ctx, token, name, nameReserved)
}

// ClaimName permits an upload to give its object a name.
func (db *Uploads) ClaimName(ctx context.Context, token string, name registry.PublicName) error {
	return db.takeName(ctx, token, name, nameClaimed)
}

func (db *Uploads) takeName(ctx context.Context, token string, name registry.PublicName, state nameState) error {
	err := cmp.Or(registry.CheckText("Location", name.URL.Reveal(), 65535), registry.CheckText("Identity", name.Identity, 255))
	if err != nil {
		return err
	}
	return db.withLockedUpload(ctx, "take name", token, func(w *writer, a lockedUpload, old *record) (err error) {
		if old == nil && a.isKeptCopy() {
			if old, err = w.lockWithData(a.ImageID); err != nil {
				return err
			}
		}
		//mutate:replace proxy/images/operations.TestStalledUploadGetsNoName a.State != registry.UploadLive => false
		if old == nil || a.State != registry.UploadLive {
			return errUploadOver()
		}
		at := image.LocationIn(a.Store, name.URL)
		others, err := w.otherUploads(a.Upload)
		if err != nil {
			return err
		}
		isBlocked := slices.ContainsFunc(others, func(o namedUpload) bool { return o.blocks(at, a.Store) })
		if isBlocked || slices.ContainsFunc(old.Locations, at.MayShareObject) || w.isImportedByGlance(old.ID) {
			return registry.ErrNameInUse
		}
		w.saveName(token, name, state, 0)
		w.Exec("UPDATE glimpse_uploads SET lease_until = "+db.dialect.CurrentTime()+" + ? WHERE token = ?",
			db.config.UploadLease.Microseconds(), token)
		return nil
	})
}

func (w *writer) otherUploads(up registry.Upload) ([]namedUpload, error) {
	return w.db.queryNames(w.Ctx, w, "u.image_id = ? AND u.token <> ?", up.ImageID, up.Token)
}

// hasName reports whether the row in glimpse_names may be about the object at a location.
func (o namedUpload) hasName(at image.Location) bool {
	return o.name.state != "" && image.LocationIn(o.Store, o.name.URL).MayShareObject(at)
}

// blocks reports whether this upload keeps another upload from using the given location as its name in a store.
func (o namedUpload) blocks(at image.Location, store string) bool {
	if o.State != registry.UploadDone && o.State != registry.UploadClean && o.Location().MayShareObject(at) {
		return true // its object will be deleted by name
	}
	// The URLs of two stores can be equal. If both uploads began under the name, the slower one would fail at its end.
	isRival := o.name.state == nameReserved && o.State == registry.UploadLive && o.Store != store
	//mutate:replace proxy/images/operations.TestNameRestsWhileAStalledNodeMayUseIt o.name.blocked => false
	return o.hasName(at) && (o.name.state == nameClaimed || o.name.blocked || isRival)
}

// isImportedByGlance reports whether an import runs that is no task of Glimpse.
func (w *writer) isImportedByGlance(imageID string) bool {
	const property = "SELECT value FROM image_properties WHERE image_id = ? AND deleted = 0 AND name = "
	return w.Value("SELECT EXISTS ("+property+"'os_glance_importing_to_stores' AND value <> '')", imageID).Bool() &&
		!w.hasImportTask(imageID)
}

// hasImportTask reports whether a task of Glimpse has locked the image. A Glance then writes no data for it.
func (w *writer) hasImportTask(imageID string) bool {
	task := w.Value("SELECT value FROM image_properties WHERE image_id = ? AND deleted = 0 AND name = 'os_glance_import_task'", imageID)
	return task.Valid && w.Value("SELECT COUNT(*) FROM glimpse_tasks WHERE task_id = ?", task.String).Bool()
}

// settleName is called before an upload becomes complete. If its object is at one of the locations under the claimed
// name, the name becomes its locator.
func (w *writer) settleName(a *lockedUpload, locations ...image.Location) {
	name := w.loadName(a.Token)
	switch {
	case name.state == nameClaimed && slices.ContainsFunc(locations, func(l image.Location) bool { return l.URL == name.URL }):
		a.Locator = name.URL
		w.Exec("UPDATE glimpse_uploads SET locator = ? WHERE token = ?", w.encrypt(name.URL), a.Token)
		w.Exec("UPDATE glimpse_names SET state = ? WHERE token = ?", string(nameOwned), a.Token)
	case name.state != "":
		w.Exec("DELETE FROM glimpse_names WHERE token = ?", a.Token)
	}
}

// endName is called when an upload becomes done or clean. The node of a claim may still write afterwards.
func (w *writer) endName(token string) {
	switch name := w.loadName(token); name.state {
	case nameClaimed:
		w.saveName(token, name.PublicName, nameResting, nameRest)
	case nameReserved, nameOwned, nameDeleting:
		w.Exec("DELETE FROM glimpse_names WHERE token = ?", token)
	}
}

// ExtendNameRest blocks the names of an image's deleted objects for another nameRest. A node calls it regularly while its
// deletion hangs in the kernel.
func (db *Uploads) ExtendNameRest(ctx context.Context, imageID string) error {
	_, err := db.runStatement(ctx, "extend name rest", "UPDATE glimpse_names SET blocked_until = "+db.dialect.CurrentTime()+" + ?"+
		" WHERE state IN ('deleting', 'resting') AND token IN (SELECT token FROM glimpse_uploads WHERE image_id = ?)",
		nameRest.Microseconds(), imageID)
	return err
}

// guardName restricts the permission for an upload that has to do with a public name, and records it.
func (w *writer) guardName(a lockedUpload, name nameRow, may registry.Disposal) (registry.Disposal, error) {
	switch {
	case may == registry.KeepObject:
		return may, nil
	case name.state == nameClaimed:
		return w.guardClaim(a, name, may)
	case !a.hasGlanceName():
		return may, nil
	}
	others, err := w.otherUploads(a.Upload)
	isWriting := func(o namedUpload) bool {
		mayHaveObject := o.name.state == nameClaimed && o.State == registry.UploadLive ||
			o.name.state == nameOwned && o.State == registry.UploadStaged
		return mayHaveObject && a.Location().IsTwin(image.Location{URL: o.name.URL})
	}
	//mutate:replace proxy/images/operations.TestLostObjectIsNotDeletedAfterItsNameWasClaimed others, => others[:0],
	if err != nil || slices.ContainsFunc(others, isWriting) {
		return registry.KeepObject, err
	}
	if may&registry.DeleteObject != 0 {
		next := nameDeleting
		if name.state == nameDeleting || name.state == nameResting { // the end of one deletion says nothing about the other
			next = nameResting
		}
		w.saveName(a.Token, registry.PublicName{URL: a.Locator}, next, nameRest)
	}
	return may, nil
}

// guardClaim protects an object that a Glance writes, or has written, under the claimed name. The node compares the
// identity too, but in Swift, a Glance could replace the object between this comparison and the deletion.
func (w *writer) guardClaim(a lockedUpload, name nameRow, may registry.Disposal) (registry.Disposal, error) {
	//mutate:false proxy/images/operations.TestUnacknowledgedObjectWaitsForGlance
	if !a.imageDeleted && w.isBeingWritten(a.ImageID) {
		return registry.KeepObject, nil
	}
	used, conditions, err := w.findUsers(a.ImageID, image.LocationIn(a.Store, name.URL))
	if used {
		return may&^registry.DeleteObject | registry.AbortObject, err
	}
	return may | conditions, err
}
