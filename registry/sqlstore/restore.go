package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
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
}

// Restore inserts the records of a backup. The database may be of another engine than that
// of the backup. Restore creates missing tables, and then works in one transaction: after an
// error, the database contains the same records as before. It reads the file twice, and
// changes nothing if the file is damaged.
//
// Restore returns Conflict while a node uses the database. Without replace, it also does so
// if the database contains records. With replace, it deletes them.
func (db *DB) Restore(ctx context.Context, file io.ReadSeeker, replace bool) (r RestoreReport, err error) {
	if r, err = db.checkBackup(ctx, file); err != nil {
		return r, err
	}
	// This check protects the schema of a database with records. The transaction checks again.
	if err := db.checkRestorable(ctx, db.pool, replace); err != nil {
		return r, db.wrap(ctx, "restore", err)
	}
	err = db.changeSchema(ctx, "restore", func(pool *sql.DB) error {
		if err := db.createSchema(ctx, pool); err != nil {
			return err
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return readError(err)
		}
		tx, err := pool.BeginTx(ctx, db.dialect.txOptions())
		if err != nil {
			return err
		}
		w := &writer{Tx: tx, db: db, ctx: ctx}
		w.fail(w.loadBackup(file, replace, &r))
		if r.keepsCredentials {
			w.keepCredentials()
		}
		// Hosts need time to renew their holds, which may have expired since the backup.
		//mutate:delete TestHeldImageOutlivesPurgesAndRestores
		w.exec("UPDATE glimpse_holds SET expires = "+db.dialect.currentTime()+" + ? WHERE image_id <> ?", registry.HoldLife.Microseconds(), holdsMark)
		// The cluster of the backup may still work with the same stores.
		//mutate:delete TestRestoredDatabaseHasNoOwner
		w.exec(db.dialect.insertIgnore()+" glimpse_members (node, confirmed, since) VALUES (?, 0, 0)", restoredMember)
		//mutate:delete proxy/operations.TestRestoreKeepsTheObjectThatHasTheNameNow
		w.forgetReusableNames()
		//mutate:delete cmd/tests/systest.TestUnknownObjectsAreProblemsOnlyAfterARestore/sqlite
		w.exec(db.dialect.insertIgnore()+" glimpse_setting (name, value) VALUES (?, 'true')", restoredSetting)
		if w.err != nil {
			return w.err
		}
		return tx.Commit()
	})
	return r, err
}

// forgetReusableNames withdraws the permission to delete objects by Glance's name if their time has passed. Since the backup, the
// reaper may have deleted such an object, and a rename may have given the name to the only copy of the correct data. An upload
// stays in the state failed for months if clones keep its object.
func (w *writer) forgetReusableNames() {
	//mutate:replace proxy/operations.TestRestoreKeepsTheObjectThatHasTheNameNow u.state = 'failed' OR =>
	isOverdue := "(u.state = 'failed' OR " + isReplacedObject + " AND u.lease_until < " + w.db.dialect.currentTime() + ")"
	overdue, err := w.db.queryUploads(w.ctx, w, "SELECT "+uploadColumns+" FROM glimpse_uploads u JOIN images i ON i.id = u.image_id"+
		" WHERE i.deleted = 0 AND "+isOverdue)
	w.fail(err)
	for _, up := range overdue {
		if a := (lockedUpload{Upload: up}); a.hasGlanceName() {
			w.setUploadState(a, registry.UploadClean)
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

// checkBackup reads the whole backup and returns a report without rows.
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
	for err == nil && ctx.Err() == nil {
		_, err = lines.next()
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = ctx.Err()
	}
	schema := first.Header.GlimpseSchema
	return RestoreReport{Created: first.Header.Created, hasLaterTables: schema > known, keepsCredentials: isBeforeCleanLocations(schema)}, err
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
	tables, err := db.listBackupTables(ctx, q)
	if err != nil {
		return err
	}
	for _, table := range tables {
		found, err := queryStrings(ctx, q, "SELECT 1 FROM `"+table+"` LIMIT 1")
		if err != nil {
			return err
		}
		//mutate:false TestRestoreKeepsExistingRecords
		if len(found) > 0 {
			return image.Errorf(image.Conflict, "the database contains records already, for example in the table %s. Restore into an empty database, or add --replace to delete all existing records", table)
		}
	}
	return nil
}

// loadBackup replaces the records of all tables.
func (w *writer) loadBackup(file io.Reader, replace bool, r *RestoreReport) error {
	if err := w.db.checkRestorable(w.ctx, w, replace); err != nil {
		return err
	}
	tables, err := w.db.listBackupTables(w.ctx, w)
	if err != nil {
		return err
	}
	if replace {
		for _, table := range slices.Backward(tables) {
			w.exec("DELETE FROM `" + table + "`")
		}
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
			return to.flush(w.ctx)
		case err != nil:
			return err
		case l.Table != nil:
			if err := to.flush(w.ctx); err != nil {
				return err
			}
			if to, err = w.db.newTableLoader(w.ctx, w.Tx, *l.Table, tables, r); err != nil {
				return err
			}
		case l.Row != nil:
			if err := to.add(w.ctx, l.Row); err != nil {
				return err
			}
		}
	}
}

// Limits for one INSERT statement.
const (
	loadRows  = 200
	loadBytes = 1 << 20
)

// tableLoader inserts the rows of one table.
type tableLoader struct {
	db      *DB
	tx      *sql.Tx
	report  *RestoreReport
	table   string
	missing string   // the table or column that the database lacks, or ""
	isLater bool     // the missing table belongs to a later version
	insert  string   // the statement without its values
	types   []string // types of the columns
	urls    int      // index of the column with URLs, or -1

	args        []any
	rows, bytes int
}

// newTableLoader accepts only existing names, because they become a part of statements.
func (db *DB) newTableLoader(ctx context.Context, tx *sql.Tx, t backupTable, existing []string, r *RestoreReport) (*tableLoader, error) {
	l := &tableLoader{db: db, tx: tx, report: r, table: t.Name, urls: -1}
	//mutate:false TestBackupOfUnknownTableIsRefused
	if !slices.Contains(existing, t.Name) {
		l.missing, l.isLater = "table "+t.Name, r.hasLaterTables && strings.HasPrefix(t.Name, tablePrefix)
		return l, nil
	}
	rows, err := tx.QueryContext(ctx, "SELECT * FROM `"+t.Name+"` LIMIT 0")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.ColumnTypes()
	if err != nil {
		return nil, err
	}
	for _, name := range t.Columns {
		i := slices.IndexFunc(columns, func(c *sql.ColumnType) bool { return c.Name() == name })
		if i < 0 {
			l.missing = "column " + name + " of the table " + t.Name
			return l, nil
		}
		l.types = append(l.types, columns[i].DatabaseTypeName())
	}
	l.insert = "INSERT INTO `" + t.Name + "` (`" + strings.Join(t.Columns, "`, `") + "`) VALUES "
	if t.Name == "image_locations" {
		l.urls = slices.Index(t.Columns, "value")
	}
	return l, rows.Err()
}

func (l *tableLoader) add(ctx context.Context, row []any) error {
	if l.isLater {
		l.report.LaterRows++
		return nil
	}
	if l.missing != "" {
		return image.Errorf(image.Invalid, "the database lacks the %s, and the backup has records for it. "+
			"Create the tables with \"glance-manage db sync\" of the Glance release that was in use, then restore again", l.missing)
	}
	if len(row) != len(l.types) || len(row) == 0 {
		return readError(errors.New("a row has the wrong number of values"))
	}
	for i, v := range row {
		c, err := decodeValue(v)
		if err != nil {
			return readError(err)
		}
		if i == l.urls && c.String != "" && !strings.Contains(l.db.urlCipher.decrypt(c.String).Reveal(), "://") {
			l.report.UnreadableURLs++
		}
		l.args = append(l.args, l.db.columnValue(c, l.types[i]))
		l.bytes += len(c.String)
	}
	l.report.Rows++
	if l.rows++; l.rows == loadRows || l.bytes >= loadBytes {
		return l.flush(ctx)
	}
	return nil
}

// columnValue converts a value for a column. The engines convert numbers themselves.
func (db *DB) columnValue(c cell, columnType string) any {
	switch {
	case !c.Valid:
		return nil
	case strings.Contains(columnType, "BLOB"):
		return []byte(c.String)
	case columnType == "DATETIME":
		if t, err := c.time(); err == nil {
			return db.dialect.formatTime(t)
		}
	}
	return c.String
}

// flush inserts the rows that wait.
func (l *tableLoader) flush(ctx context.Context) error {
	if l.rows == 0 {
		return nil
	}
	row := "(" + placeholders(len(l.types)) + ")"
	_, err := l.tx.ExecContext(ctx, l.insert+row+strings.Repeat(", "+row, l.rows-1), l.args...)
	l.args, l.rows, l.bytes = l.args[:0], 0, 0
	if err == nil {
		return nil
	}
	if l.db.dialect.classifyError(err) == duplicateKey {
		return image.Errorf(image.Conflict, "this database considers two records of the table %s equal. MySQL and MariaDB ignore the case of most names, SQLite does not", l.table)
	}
	return fmt.Errorf("table %s: %w", l.table, err)
}
