package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// This file decides whether stored data may be deleted, by the clock of the database; see docs/deletion.md.
const (
	// absenceAge is the time after which a missing row is a reason to delete data: a database may be loaded
	// meanwhile.
	absenceAge = 24 * time.Hour
	// absenceGap is the longest time between two observations of the same absence.
	absenceGap = 2 * time.Hour
	// absenceCheck is the time between two observations.
	absenceCheck = 30 * time.Minute
	// completeAge is how long the complete object of an expired upload stays. In a copy of the database, it can be a
	// successful one.
	//mutate:replace registry.TestCompleteObjectOfExpiredUploadStaysForDays 3 * 24 * time.Hour => 0
	completeAge = 3 * 24 * time.Hour
)

// ReapUpload ends an expired upload and decides about its object. An upload without a locator has written no data.
func (db *Deletions) ReapUpload(ctx context.Context, token string) (may registry.Disposal, err error) {
	scan, err := db.scanForUpload(ctx, token)
	if err != nil {
		return registry.KeepObject, err
	}
	var refusal error
	err = db.withLockedUpload(ctx, "reap upload", token, func(w *writer, a lockedUpload, old *record) error {
		may, w.scan = registry.KeepObject, scan
		if refusal = w.owners().checkDeleter(); !registry.MayEndUploads(refusal) {
			return refusal
		}
		if a.State == registry.UploadDone && a.imageDeleted && a.LeaseUntil.UnixMicro() != dueLease { // the walk has found the upload
			//mutate:delete TestNodeFindsDeletedImagesAmongMany
			w.markUploadsDue(a.ImageID)
		}
		k, name := w.kept().loadKept(token), w.loadName(token)
		//mutate:false proxy/images/operations.TestNameIsCleanedAfterAnEarlierVersion
		if a.State == registry.UploadClean && name.isUnsettled() { // a node of an earlier version knows only the locator
			w.setUploadState(a, registry.UploadFailed)
			a.State, k.expired = registry.UploadFailed, true
			w.kept().saveKept(k)
		}
		//mutate:replace registry.TestMissingRowsKeepData w.lacksRows(a) => false
		if w.lacksRows(a) {
			if !w.kept().isLongAbsent(k) {
				return nil
			}
			k.unusedSince = 0 // this reason is enough
		}
		if ended, err := w.endForReaper(&a, old, &k); err != nil || !ended {
			return err
		}
		if a.Locator == "" {
			w.setUploadState(a, registry.UploadClean)
			return nil
		}
		//mutate:false TestTrialGetsNoPermissionForDeadUpload
		if refusal != nil { // the image is queued again, and the data waits
			return nil
		}
		if may, err = w.decide(a, k, name); err == nil {
			may, err = w.guardName(a, name, may)
		}
		hasData := a.keepsData || old != nil && (old.Status == image.Active || old.Status == image.Deactivated)
		if hasData && may&registry.DeleteObject != 0 {
			may |= registry.NeedsOtherCopy
		}
		w.recordDisposal(may)
		return err
	})
	switch {
	case image.KindOf(err) == image.Gone:
		return registry.KeepObject, nil
	case err != nil:
		return registry.KeepObject, err
	case refusal != nil && !errors.Is(refusal, registry.ErrTrial):
		return registry.KeepObject, refusal
	}
	return may, nil
}

// endForReaper ends the upload if it has expired. It returns false if the image may need the object, or if the store has none.
func (w *writer) endForReaper(a *lockedUpload, old *record, k *keptObject) (ended bool, err error) {
	switch a.State {
	case registry.UploadLive:
		// A replaced object has a long lease, but goes with its image.
		goesWithImage := k.expired && a.imageDeleted && !a.keepsData
		//mutate:false TestReaperGetsNoPermissionForNeededData
		if !a.expired && !goesWithImage {
			return false, nil
		}
		err = w.endUpload(*a, old, registry.UploadFailed)
		a.State, k.expired = registry.UploadFailed, true
		w.kept().saveKept(*k)
		return true, err
	case registry.UploadDone:
		return a.imageDeleted && !a.keepsData, nil
	case registry.UploadForeign:
		return true, nil
	case registry.UploadStaged:
		if old != nil && (old.Status == image.Uploading || old.Status == image.Importing) {
			return false, nil
		}
		w.setUploadState(*a, registry.UploadFailed)
		a.State = registry.UploadFailed
		return true, nil
	}
	return a.State == registry.UploadFailed, w.requeueAbandoned(*a, old)
}

// decide is the only place that permits to delete an object. The upload has ended.
func (w *writer) decide(a lockedUpload, k keptObject, name nameRow) (registry.Disposal, error) {
	used, conditions, err := w.findUsers(a.ImageID, a.Location())
	if err != nil {
		return registry.KeepObject, err
	}
	//mutate:false TestReaperGetsNoPermissionForDataOfOtherImage
	if used {
		w.kept().noteUse(k)
		return registry.KeepObject, nil
	}
	hasGlanceName := !a.imageDeleted && a.hasGlanceName()
	released := false
	if k.unusedSince > 0 || hasGlanceName {
		if released, err = w.wasRemoved(a.Upload); err != nil {
			return registry.KeepObject, err
		}
	}
	if k.unusedSince > 0 && !released && !w.kept().isLongAbsent(k) {
		return registry.KeepObject, nil
	}
	if hasGlanceName {
		//mutate:false proxy/images/operations.TestObjectOfRunningGlanceStays
		if w.isBeingWritten(a.ImageID) {
			return registry.KeepObject, nil
		}
		if !released && !k.expired && name.state == "" { // an old row can have a name that its upload did not own yet
			k.expired = true
			w.kept().saveKept(k)
		}
	}
	if !k.expired || a.imageDeleted {
		return registry.DeleteObject | conditions, nil
	}
	if k.completeSince == 0 {
		return registry.AbortObject | conditions, nil
	}
	if w.Now().Sub(time.UnixMicro(k.completeSince)) < completeAge {
		return registry.KeepObject, nil
	}
	return registry.DeleteObject | conditions, nil
}

// hasGlanceName reports whether a Glance would use the same name.
func (a lockedUpload) hasGlanceName() bool {
	return strings.EqualFold(image.ParseObject(a.Locator).Key, a.ImageID)
}

// wasRemoved reports whether an image certainly no longer needs the object of an upload. That is usually its own image,
// whose rows have an index.
func (w *writer) wasRemoved(up registry.Upload) (bool, error) {
	isObject := func(text string) bool { return w.db.urlCipher.Decrypt(text) == up.Locator }
	among := func(rows engine.Clause) (bool, error) {
		where := engine.Conditions{rows, w.db.mayHaveKey(image.ParseObject(up.Locator).Key)}.Join()
		query := "SELECT l.value FROM image_locations l WHERE NOT " + usedLocations + " AND " + where.SQL
		texts, err := engine.QueryStrings(w.Ctx, w, query, where.Args...)
		return slices.ContainsFunc(texts, isObject), err
	}
	if was, err := among(engine.Clause{SQL: "l.image_id = ?", Args: []any{up.ImageID}}); was || err != nil {
		return was, err
	}
	return among(w.scannedRows(up.Locator, nil))
}

// isBeingWritten reports whether a Glance may be writing data of the image.
func (w *writer) isBeingWritten(imageID string) bool {
	busy := w.Value("SELECT COUNT(*) FROM images WHERE id = ? AND status IN ('saving', 'uploading', 'importing')", imageID).Bool()
	return busy && !w.hasImportTask(imageID) || w.isImportedByGlance(imageID) || w.Err() != nil
}

// keptObject says why the object of an upload stays for some time. Its times are in microseconds since 1970; 0: none.
type keptObject struct {
	token         string
	expired       bool  // the upload has ended without a result
	completeSince int64 // the object of an expired upload is complete
	unusedSince   int64 // no row refers to the object
	unusedSeen    int64 // last observation of that; 0: an image used the object at the last observation
}

// keptObjects is the table glimpse_kept_objects within a transaction.
type keptObjects struct {
	*engine.Tx
	db *core
}

func (w *writer) kept() keptObjects { return keptObjects{w.Tx, w.db} }

func (w keptObjects) loadKept(token string) keptObject {
	c := w.Row("SELECT expired, complete_since, unused_since, unused_seen FROM glimpse_kept_objects WHERE token = ?", token)
	if c == nil {
		return keptObject{token: token}
	}
	return keptObject{token, c[0].Bool(), c[1].Int(), c[2].Int(), c[3].Int()}
}

func (w keptObjects) saveKept(k keptObject) {
	values := []any{k.expired, k.completeSince, k.unusedSince, k.unusedSeen}
	w.Exec("INSERT INTO glimpse_kept_objects (token, expired, complete_since, unused_since, unused_seen) VALUES (?, ?, ?, ?, ?)"+
		w.db.dialect.OnDuplicateKey("token", "expired = ?, complete_since = ?, unused_since = ?, unused_seen = ?"), append(append([]any{k.token}, values...), values...)...)
	w.Exec("UPDATE glimpse_uploads SET lease_until = ? WHERE token = ? AND state = 'failed'", keptLease, k.token)
}

func (w keptObjects) forgetKept(token string) {
	w.Exec("DELETE FROM glimpse_kept_objects WHERE token = ?", token)
	w.Exec("UPDATE glimpse_uploads SET lease_until = 0 WHERE token = ? AND lease_until = ?", token, keptLease)
}

// noteUse records that an image uses the object. If that image's rows are missing later, the object stays for a day.
func (w keptObjects) noteUse(k keptObject) {
	if k.unusedSince == 0 || k.unusedSeen != 0 {
		k.unusedSince, k.unusedSeen = 1, 0
		w.saveKept(k)
	}
}

// isLongAbsent observes that rows are missing. It returns true if they have been missing for a day.
func (w keptObjects) isLongAbsent(k keptObject) bool {
	now := w.Now()
	seen := now.Sub(time.UnixMicro(k.unusedSeen))
	switch {
	//mutate:false registry.TestMissingRowsKeepData
	case seen > absenceGap || seen < -absenceGap: // nobody has looked, for example because the row comes from a backup
		k.unusedSince, k.unusedSeen = now.UnixMicro(), now.UnixMicro()
	//mutate:replace registry.TestMissingRowsKeepData >= absenceAge => >= 0
	case now.Sub(time.UnixMicro(k.unusedSince)) >= absenceAge:
		return w.Err() == nil
	case seen > absenceCheck:
		k.unusedSeen = now.UnixMicro()
	default:
		return false
	}
	w.saveKept(k)
	return false
}

// notWaiting returns an SQL condition on the upload u and its image i. The condition omits an upload while its object must be
// kept.
func (db *Deletions) notWaiting() string {
	before := func(age time.Duration) string {
		return fmt.Sprintf("%s - %d", db.dialect.CurrentTime(), age.Microseconds())
	}
	return " AND NOT EXISTS (SELECT 1 FROM glimpse_kept_objects k WHERE k.token = u.token AND (k.complete_since > " + before(completeAge) + " AND i.deleted = 0" +
		" OR k.unused_since > " + before(absenceAge) + " AND k.unused_seen > " + before(absenceCheck) + "))"
}

// KeepComplete records that the object of an expired upload is complete.
func (db *Deletions) KeepComplete(ctx context.Context, token string) error {
	_, err := db.runStatement(ctx, "keep complete", "UPDATE glimpse_kept_objects SET complete_since = "+db.dialect.CurrentTime()+" WHERE token = ? AND complete_since = 0", token)
	return err
}
