package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// RestoreReport describes the records that Restore has inserted.
type RestoreReport struct {
	Created time.Time // time of the backup
	Rows    int64
	// UnreadableURLs counts locations with another encryption key.
	UnreadableURLs int64
	// LaterRows counts rows that were left out, because only a later version has their table.
	LaterRows int64

	hasLaterTables   bool
	keepsCredentials bool
	size             transactionSize
}

// Restore inserts the records of a backup. The database may be of another engine than that
// of the backup. Restore creates missing tables, and then works in one transaction: after an
// error, the database contains the same records as before. It reads the file twice, and
// changes nothing if the file is damaged.
//
// If the server limits transactions, a database without records gets a large backup in parts. An
// interruption then leaves a half-restored database, which only Restore accepts.
//
// Restore returns Conflict while a node uses the database. Without replace, it also does so
// if the database contains records. With replace, it deletes them.
func (db *DB) Restore(ctx context.Context, file io.ReadSeeker, replace bool) (r RestoreReport, err error) {
	if r, err = db.checkBackup(ctx, file); err != nil {
		return r, err
	}
	// The checks of the plan protect the schema of a database with records. The first transaction checks again.
	plan, err := db.planRestore(ctx, r.size, replace)
	if err != nil {
		return r, db.wrap(ctx, "restore", err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return r, readError(err)
	}
	err = db.changeSchema(ctx, "restore", func(pool *sql.DB) error {
		heads, err := db.listHeads(ctx, pool)
		if err != nil {
			return err
		}
		if err := db.createSchema(ctx, pool, slices.DeleteFunc(heads, isRestoreMark)); err != nil {
			return err
		}
		return db.restoreRecords(ctx, file, plan, &r)
	})
	return r, err
}

// restoreRecords has its own connections, because it must wait for a lock for longer than a change of the schema.
func (db *DB) restoreRecords(ctx context.Context, file io.Reader, plan restorePlan, r *RestoreReport) error {
	pool, err := db.openSlowPool(db.address)
	if err != nil {
		return err
	}
	defer pool.Close()
	w := &partWriter{pool: pool, limits: plan.limits}
	if err := w.begin(ctx, db); err != nil {
		return err
	}
	w.fail(db.checkRestorable(ctx, &w.writer, plan.replace))
	wasHalfRestored := w.unmark()
	if plan.inParts {
		w.mark()
	}
	if plan.replace || wasHalfRestored {
		w.deleteRecords()
	}
	if w.err == nil {
		w.fail(w.loadBackup(file, r))
	}
	w.adaptRecords(r.keepsCredentials)
	if w.finish() == nil {
		return nil
	}
	err = db.explainFailedRestore(ctx, plan, w.err)
	//mutate:replace TestFailedRestoreInPartsLeavesNoRecords w.undo() => error(nil)
	if w.undo() != nil {
		return fmt.Errorf("%w. The database may be half restored: nodes then refuse it until you run the command again", err)
	}
	return err
}

func (db *DB) explainFailedRestore(ctx context.Context, plan restorePlan, err error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return image.Errorf(image.Unavailable, "the restore was interrupted")
	case !plan.limits.mayHaveCaused(err):
		return db.wrap(ctx, "restore", err)
	case plan.replace:
		return image.Errorf(image.Conflict, "--replace needs one transaction, which the server has refused, probably because of its limit %s. %s. The server says: %w",
			plan.limits, largeReplaceAdvice, err)
	}
	return image.Errorf(image.Conflict, "the server has refused a transaction. Its limit is %s. The server says: %w", plan.limits, err)
}

// adaptRecords accounts for all that may have happened since the backup.
func (w *partWriter) adaptRecords(keepsCredentials bool) {
	// Hosts need time to renew their holds, which may have expired since the backup.
	expires, changedHold := w.now().Add(registry.HoldLife).UnixMicro(), transactionSize{rows: 1, bytes: 1000}
	//mutate:delete TestHeldImageOutlivesPurgesAndRestores
	w.execInParts(changedHold, "UPDATE glimpse_holds SET expires = ? WHERE image_id <> ? AND expires <> ?", expires, holdsMark, expires)
	//mutate:delete proxy/operations.TestRestoreKeepsTheObjectThatHasTheNameNow
	w.forgetReusableNames()
	if keepsCredentials {
		w.keepCredentials()
	}
	// The cluster of the backup may still work with the same stores.
	//mutate:delete TestRestoredDatabaseHasNoOwner
	w.exec(w.db.dialect.insertIgnore()+" glimpse_members (node, confirmed, since) VALUES (?, 0, 0)", restoredMember)
	//mutate:delete cmd/tests/systest.TestUnknownObjectsAreProblemsOnlyAfterARestore/sqlite
	w.exec(w.db.dialect.insertIgnore()+" glimpse_setting (name, value) VALUES (?, 'true')", restoredSetting)
}

// forgetReusableNames withdraws the permission to delete objects by Glance's name if their time has passed. Since the backup, the
// reaper may have deleted such an object, and a rename may have given the name to the only copy of the correct data. An upload
// stays in the state failed for months if clones keep its object.
func (w *partWriter) forgetReusableNames() {
	//mutate:replace proxy/operations.TestRestoreKeepsTheObjectThatHasTheNameNow u.state = 'failed' OR =>
	isOverdue := "(u.state = 'failed' OR " + isReplacedObject + " AND u.lease_until < " + w.db.dialect.currentTime() + ")"
	overdue, err := w.db.queryUploads(w.ctx, &w.writer, "SELECT "+uploadColumns+" FROM glimpse_uploads u JOIN images i ON i.id = u.image_id"+
		" WHERE i.deleted = 0 AND "+isOverdue)
	w.fail(err)
	for _, up := range overdue {
		if a := (lockedUpload{Upload: up}); a.hasGlanceName() {
			w.setUploadState(a, registry.UploadClean)
			w.nextPart()
		}
	}
}

// restoredSetting says that the stores may have objects that are newer than the records. Earlier versions ignore the row.
const restoredSetting = "restored"

// IsRestored reports whether Restore has loaded the records, and no call of ForgetRestore has followed.
func (db *DB) IsRestored(ctx context.Context) (bool, error) {
	value, err := db.GetSetting(ctx, restoredSetting)
	return value != "", err
}

// ForgetRestore records that the operator has dealt with the objects that a restore has left.
func (db *DB) ForgetRestore(ctx context.Context) error {
	_, err := db.runStatement(ctx, "forget restore", "DELETE FROM glimpse_setting WHERE name = ?", restoredSetting)
	return err
}

// checkBackup reads the whole backup and returns a report with its size, but without inserted rows.
func (db *DB) checkBackup(ctx context.Context, file io.Reader) (r RestoreReport, err error) {
	lines, err := newBackupReader(file)
	if err != nil {
		return r, err
	}
	defer lines.close()
	first, err := lines.next()
	if err != nil && !errors.Is(err, io.EOF) {
		return r, err
	}
	if first.Header == nil {
		return r, readError(errors.New("it has no header"))
	}
	known, err := db.newestSchema(ctx)
	if err != nil {
		return r, err
	}
	if first.Header.Format > backupFormat || first.Header.neededSchema() > known {
		return r, image.Errorf(image.Invalid, "the backup is from a newer version of Glimpse: restore it with that version")
	}
	//mutate:false TestBackupOfHalfRestoredDatabaseIsRefused
	if slices.ContainsFunc(first.Header.GlanceSchema, isRestoreMark) { // earlier releases write such backups
		return r, image.Errorf(image.Invalid, "the backup is that of a half-restored database: use an older backup")
	}
	schema := first.Header.GlimpseSchema
	r = RestoreReport{Created: first.Header.Created, hasLaterTables: schema > known, keepsCredentials: isBeforeCleanLocations(schema)}
	for ctx.Err() == nil {
		l, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return r, err
		}
		row, err := decodeRow(l.Row)
		if err != nil {
			return r, err
		}
		if len(row) > 0 {
			r.size = r.size.plus(measureRow(row))
		}
	}
	return r, ctx.Err()
}

func decodeRow(values []any) (row []cell, err error) {
	row = make([]cell, len(values))
	for i, v := range values {
		if row[i], err = decodeValue(v); err != nil {
			return nil, readError(err)
		}
	}
	return row, nil
}

// checkRestorable returns Conflict if a node uses the database, or without replace, if it has records.
func (db *DB) checkRestorable(ctx context.Context, q querier, replace bool) error {
	all, err := db.listTables(ctx, q)
	if err != nil {
		return err
	}
	if slices.Contains(all, tablePrefix+"caching_nodes") {
		running, err := queryStrings(ctx, q, "SELECT node FROM glimpse_caching_nodes WHERE expires > "+db.dialect.currentTime())
		if err != nil {
			return err
		}
		//mutate:false TestRestoreNeedsStoppedNodes
		if len(running) > 0 {
			return image.Errorf(image.Conflict, "nodes that use this database: %d. Stop all nodes first. A node that has crashed counts for up to 90 seconds", len(running))
		}
	}
	if replace {
		return nil
	}
	filled, _, err := db.findRecords(ctx, q)
	//mutate:false TestRestoreKeepsExistingRecords
	if filled != "" {
		return image.Errorf(image.Conflict, "the database contains records already, for example in the table %s. Restore into an empty database, or add --replace to delete all existing records", filled)
	}
	return err
}

// findRecords returns a table with records, or "". The rows of a half-restored database don't count.
func (db *DB) findRecords(ctx context.Context, q querier) (filled string, isHalfRestored bool, err error) {
	heads, err := db.listHeads(ctx, q)
	if err != nil || slices.ContainsFunc(heads, isRestoreMark) {
		return "", err == nil, err
	}
	tables, err := db.listBackupTables(ctx, q)
	if err != nil {
		return "", false, err
	}
	for _, table := range tables {
		found, err := queryStrings(ctx, q, "SELECT 1 FROM `"+table+"` LIMIT 1")
		if err != nil {
			return "", false, err
		}
		if len(found) > 0 {
			return table, false, nil
		}
	}
	return "", false, nil
}

// loadBackup inserts the records of all tables.
func (w *partWriter) loadBackup(file io.Reader, r *RestoreReport) error {
	tables, err := w.db.listBackupTables(w.ctx, &w.writer)
	if err != nil {
		return err
	}
	lines, err := newBackupReader(file)
	if err != nil {
		return err
	}
	defer lines.close()
	to := &tableLoader{}
	for {
		l, err := lines.next()
		switch {
		case errors.Is(err, io.EOF):
			return to.flush()
		case err != nil:
			return err
		case l.Table != nil:
			if err := to.flush(); err != nil {
				return err
			}
			if to, err = w.newTableLoader(*l.Table, tables, r); err != nil {
				return err
			}
		case l.Row != nil:
			if err := to.add(l.Row); err != nil {
				return err
			}
		}
	}
}
