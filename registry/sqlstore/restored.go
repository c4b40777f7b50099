package sqlstore

import (
	"context"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/backup"
)

// adaptRecords accounts for all that may have happened since the backup.
func (w *writer) adaptRecords(parts *backup.PartWriter, keepsCredentials bool) {
	smallRow := backup.TransactionSize{Rows: 1, Bytes: 1000}
	// Hosts need time to renew their holds, which may have expired since the backup.
	expires := w.Now().Add(registry.HoldLife).UnixMicro()
	//mutate:delete TestHeldImageOutlivesPurgesAndRestores
	parts.ExecInParts(smallRow, "UPDATE glimpse_holds SET expires = ? WHERE image_id <> ? AND expires <> ?",
		expires, holdsMark, expires)
	//mutate:delete proxy/images/operations.TestRestoreKeepsTheObjectThatHasTheNameNow
	w.forgetReusableNames(parts)
	if keepsCredentials {
		w.keepCredentials()
	}
	// The cluster of the backup may still work with the same stores, even with the same ids and the same address of its
	// database. So the owners and the claims in the backup don't count.
	//mutate:delete TestRestoredDatabaseNeedsClaimAlsoForItsNodes
	parts.ExecInParts(smallRow, "DELETE FROM glimpse_members")
	//mutate:delete TestRestoredDatabaseNeedsClaimAlsoForItsNodes
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_members (node, confirmed, since) VALUES (?, 0, 0)", restoredMember)
	//mutate:delete cmd/tests/systest/stores.TestUnknownObjectsAreProblemsOnlyAfterARestore/sqlite
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, 'true')", restoredSetting)
}

// forgetReusableNames withdraws the permission to delete objects by Glance's name if their time has passed. Since the backup, the
// reaper may have deleted such an object, and a rename may have given the name to the only copy of the correct data. An upload
// stays in the state failed for months if clones keep its object.
func (w *writer) forgetReusableNames(parts *backup.PartWriter) {
	//mutate:replace proxy/images/operations.TestRestoreKeepsTheObjectThatHasTheNameNow u.state = 'failed' OR =>
	isOverdue := "(u.state = 'failed' OR " + isReplacedObject + " AND u.lease_until < " + w.db.dialect.CurrentTime() + ")"
	overdue, err := w.db.queryUploads(w.Ctx, w, "SELECT "+uploadColumns+" FROM glimpse_uploads u JOIN images i ON i.id = u.image_id"+
		//mutate:replace TestRestoreAdaptsRecordsToTheTimeSinceTheBackup i.deleted = 0 AND =>
		" WHERE i.deleted = 0 AND "+isOverdue)
	w.Fail(err)
	for _, up := range overdue {
		//mutate:true TestRestoreAdaptsRecordsToTheTimeSinceTheBackup
		if a := (lockedUpload{Upload: up}); a.hasGlanceName() {
			w.setUploadState(a, registry.UploadClean)
			parts.NextPart()
		}
	}
}

// restoredSetting says that the stores may have objects that are newer than the records. Earlier versions ignore the row.
const restoredSetting = "restored"

// IsRestored reports whether Restore has loaded the records, and no call of ForgetRestore has followed.
func (db *Settings) IsRestored(ctx context.Context) (bool, error) {
	value, err := db.GetSetting(ctx, restoredSetting)
	return value != "", err
}

// ForgetRestore records that the operator has dealt with the objects that a restore has left.
func (db *Settings) ForgetRestore(ctx context.Context) error {
	_, err := db.runStatement(ctx, "forget restore", "DELETE FROM glimpse_setting WHERE name = ?", restoredSetting)
	return err
}
