package backup

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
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
	size             TransactionSize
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
func (a *Archiver) Restore(ctx context.Context, file io.ReadSeeker, replace bool) (r RestoreReport, err error) {
	if r, err = a.checkBackup(ctx, file); err != nil {
		return r, err
	}
	// The checks of the plan protect the schema of a database with records. The first transaction checks again.
	plan, err := a.planRestore(ctx, r.size, replace)
	if err != nil {
		return r, a.pool.Wrap(ctx, "restore", err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return r, readError(err)
	}
	err = a.schema.Change(ctx, "restore", func(pool *sql.DB) error {
		heads, err := a.schema.ListHeads(ctx, pool)
		if err != nil {
			return err
		}
		if err := a.schema.Create(ctx, pool, slices.DeleteFunc(heads, schema.IsRestoreMark)); err != nil {
			return err
		}
		return a.restoreRecords(ctx, file, plan, &r)
	})
	return r, err
}

// restoreRecords has its own connections, because it must wait for a lock for longer than a change of the schema.
func (a *Archiver) restoreRecords(ctx context.Context, file io.Reader, plan restorePlan, r *RestoreReport) error {
	pool, err := a.pool.OpenSlowPool("")
	if err != nil {
		return err
	}
	defer pool.Close()
	w := &PartWriter{archiver: a, pool: pool, limits: plan.limits}
	if err := w.begin(ctx); err != nil {
		return err
	}
	//mutate:delete TestRestoreChecksBeforeSchemaAndInTransaction
	w.Fail(a.checkRestorable(ctx, &w.Tx, plan.replace))
	wasHalfRestored := w.unmark()
	//mutate:false TestMarksStayUntilTheLastPart
	if plan.inParts {
		w.mark()
	}
	//mutate:replace TestOnlyRestoreAcceptsHalfRestoredDatabase || wasHalfRestored => || wasHalfRestored && false
	if plan.replace || wasHalfRestored {
		w.deleteRecords()
	}
	if w.Err() == nil {
		w.Fail(w.loadBackup(file, r))
	}
	//mutate:replace TestOnlyOldBackupsKeepCredentials r.keepsCredentials => false
	a.config.AdaptRecords(w, r.keepsCredentials)
	if w.finish() == nil {
		return nil
	}
	err = a.explainFailedRestore(ctx, plan, w.Err())
	//mutate:replace TestFailedRestoreInPartsLeavesNoRecords w.undo() => error(nil)
	if w.undo() != nil {
		return fmt.Errorf("%w. The database may be half restored: nodes then refuse it until you run the command again", err)
	}
	return err
}

func (a *Archiver) explainFailedRestore(ctx context.Context, plan restorePlan, err error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return image.Errorf(image.Unavailable, "the restore was interrupted")
	case !plan.limits.mayHaveCaused(err):
		return a.pool.Wrap(ctx, "restore", err)
	case plan.replace:
		return image.Errorf(image.Conflict, "--replace needs one transaction, which the server has refused, probably because of its limit %s. %s. The server says: %w",
			plan.limits, largeReplaceAdvice, err)
	}
	return image.Errorf(image.Conflict, "the server has refused a transaction. Its limit is %s. The server says: %w", plan.limits, err)
}

// checkBackup reads the whole backup and returns a report with its size, but without inserted rows.
func (a *Archiver) checkBackup(ctx context.Context, file io.Reader) (r RestoreReport, err error) {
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
	known, err := a.newestSchema(ctx)
	if err != nil {
		return r, err
	}
	//mutate:replace TestReplacementKeepsRecordsAfterAnyError first.Header.Format > backupFormat || =>
	if first.Header.Format > backupFormat || first.Header.neededSchema() > known {
		return r, image.Errorf(image.Invalid, "the backup is from a newer version of Glimpse: restore it with that version")
	}
	//mutate:false TestBackupOfHalfRestoredDatabaseIsRefused
	if slices.ContainsFunc(first.Header.GlanceSchema, schema.IsRestoreMark) { // earlier releases write such backups
		return r, image.Errorf(image.Invalid, "the backup is that of a half-restored database: use an older backup")
	}
	version := first.Header.GlimpseSchema
	r = RestoreReport{Created: first.Header.Created, hasLaterTables: version > known, keepsCredentials: schema.IsBeforeCleanLocations(version)}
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

func decodeRow(values []any) (row []engine.Cell, err error) {
	row = make([]engine.Cell, len(values))
	for i, v := range values {
		if row[i], err = decodeValue(v); err != nil {
			return nil, readError(err)
		}
	}
	return row, nil
}

// checkRestorable returns Conflict if a node uses the database, or without replace, if it has records.
func (a *Archiver) checkRestorable(ctx context.Context, q engine.Querier, replace bool) error {
	all, err := a.pool.ListTables(ctx, q)
	if err != nil {
		return err
	}
	if slices.Contains(all, engine.TablePrefix+"caching_nodes") {
		running, err := engine.QueryStrings(ctx, q, "SELECT node FROM glimpse_caching_nodes WHERE expires > "+a.pool.Dialect.CurrentTime())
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
	filled, _, err := a.findRecords(ctx, q)
	//mutate:false TestRestoreKeepsExistingRecords
	if filled != "" {
		return image.Errorf(image.Conflict, "the database contains records already, for example in the table %s. Restore into an empty database, or add --replace to delete all existing records", filled)
	}
	return err
}

// findRecords returns a table with records, or "". The rows of a half-restored database don't count.
func (a *Archiver) findRecords(ctx context.Context, q engine.Querier) (filled string, isHalfRestored bool, err error) {
	heads, err := a.schema.ListHeads(ctx, q)
	//mutate:replace TestFailedQueryIsNoEmptyDatabase err != nil || slices => slices
	if err != nil || slices.ContainsFunc(heads, schema.IsRestoreMark) {
		return "", err == nil, err
	}
	tables, err := a.listBackupTables(ctx, q)
	if err != nil {
		return "", false, err
	}
	for _, table := range tables {
		found, err := engine.QueryStrings(ctx, q, "SELECT 1 FROM `"+table+"` LIMIT 1")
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
func (w *PartWriter) loadBackup(file io.Reader, r *RestoreReport) error {
	tables, err := w.archiver.listBackupTables(w.Ctx, &w.Tx)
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
