package sqlstore

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"glimpse/registry/image"
)

// Replication groups and Galera limit the size of a transaction. So a large backup goes into a database without records in
// several parts. From the first part to the last one, alembic_version has two more rows. Every release refuses to start with a
// revision that it does not know, and registry.accept_schema can accept only one of them.
const (
	restoreMarkPrefix = "glimpse_restore_"
	// incompleteMark comes first in the alphabet, so that the error of an earlier release names it.
	incompleteMark = restoreMarkPrefix + "is_incomplete"
	// runMarkPrefix begins a random name. A restore may write only while its own name is there.
	runMarkPrefix = restoreMarkPrefix + "run_"
)

func isRestoreMark(head string) bool { return strings.HasPrefix(head, restoreMarkPrefix) }

// refuseHalfRestored returns Conflict if the revisions are those of a half-restored database.
func refuseHalfRestored(heads []string) error {
	//mutate:false TestInterruptedRestoreIsRefusedAndRepeated
	if slices.ContainsFunc(heads, isRestoreMark) {
		return image.Errorf(image.Conflict, "the database is half restored: wait until glimpse db restore ends, or run that command again")
	}
	return nil
}

// restorePlan says how Restore writes.
type restorePlan struct {
	limits  transactionLimits
	replace bool // existing records may be deleted
	inParts bool // never together with replace
}

const largeReplaceAdvice = "Restore into an empty database, which takes several transactions, or raise the limit"

// planRestore returns Conflict if the database can't take the backup, and changes nothing.
func (db *DB) planRestore(ctx context.Context, backup transactionSize, replace bool) (p restorePlan, err error) {
	if err := db.checkRestorable(ctx, db.pool, replace); err != nil {
		return p, err
	}
	p.replace = replace
	if p.limits, err = db.readTransactionLimits(ctx); err != nil || len(p.limits.list) == 0 {
		return p, err
	}
	filled, isHalfRestored, err := db.findRecords(ctx, db.pool)
	if err != nil {
		return p, err
	}
	if filled != "" {
		return p, db.checkReplaceable(ctx, p.limits, backup)
	}
	p.replace, p.inParts = false, isHalfRestored || p.limits.countInPart(backup) == 0
	return p, nil
}

// checkReplaceable returns Conflict if one transaction certainly can't delete all records and insert the backup.
func (db *DB) checkReplaceable(ctx context.Context, limits transactionLimits, needed transactionSize) error {
	tables, err := db.listBackupTables(ctx, db.pool)
	if err != nil {
		return err
	}
	for _, table := range tables {
		existing, _, err := measureTable(ctx, db.pool, table)
		if err != nil {
			return err
		}
		if !limits.logsDeletedRows {
			existing.bytes = 0
		}
		needed = needed.plus(existing)
	}
	//mutate:false TestLargeReplacementIsRefused
	if limit, ok := limits.findExceeded(needed); ok {
		return image.Errorf(image.Conflict, "--replace needs one transaction, so that a failure keeps the existing records. "+
			"It would have at least %d rows and %d bytes, and the server has the limit %s. Nothing has changed. %s",
			needed.rows, needed.bytes, limit, largeReplaceAdvice)
	}
	return nil
}

// partWriter writes in one transaction, or after mark in several. As with writer, the first error ends all writing.
type partWriter struct {
	writer // of the current part
	pool   *sql.DB
	limits transactionLimits
	run    string          // this restore's row in alembic_version; "": there is only one transaction
	used   transactionSize // by the current part
}

func (p *partWriter) begin(ctx context.Context, db *DB) error {
	tx, err := p.pool.BeginTx(ctx, db.dialect.txOptions())
	if err == nil {
		p.writer, p.used = writer{Tx: tx, db: db, ctx: ctx}, transactionSize{}
	}
	return err
}

// unmark removes the marks of all restores, and reports whether there were any.
func (p *partWriter) unmark() bool {
	return p.exec("DELETE FROM alembic_version WHERE version_num LIKE ?", restoreMarkPrefix+"%") > 0
}

// mark commits the marks. Several parts may follow.
func (p *partWriter) mark() {
	p.exec("INSERT INTO alembic_version (version_num) VALUES (?)", incompleteMark)
	if p.err == nil {
		p.run = runMarkPrefix + rand.Text()[:12]
		p.nextPart()
	}
}

// nextPart commits the current part and begins another one. Without marks, it does nothing.
func (p *partWriter) nextPart() {
	if p.run == "" {
		return
	}
	p.exec("INSERT INTO alembic_version (version_num) VALUES (?)", p.run)
	if p.err == nil {
		p.fail(p.Commit())
	}
	if p.err == nil {
		p.fail(p.resume())
	}
}

// resume begins a part, unless another restore has taken the database: a paused process loses the schema lock. Each part
// deletes and inserts the row, because clusters detect only conflicts between writes.
func (p *partWriter) resume() error {
	if err := p.begin(p.ctx, p.db); err != nil {
		return err
	}
	//mutate:false TestOvertakenRestoreStops
	if p.exec("DELETE FROM alembic_version WHERE version_num = ?", p.run) == 0 {
		p.fail(image.Errorf(image.Conflict, "another restore has taken over the database"))
	}
	return p.err
}

// reserve counts a row. If the row needs a new part, reserve first calls flush for the rows that wait.
func (p *partWriter) reserve(row transactionSize, flush func() error) error {
	if p.run != "" && p.used.rows > 0 && p.limits.countInPart(p.used.plus(row)) == 0 {
		p.fail(flush())
		p.nextPart()
	}
	p.used = p.used.plus(row)
	return p.err
}

// execInParts executes an UPDATE or a DELETE that matches no row twice. largest is the size of the largest change of a row.
func (p *partWriter) execInParts(largest transactionSize, query string, args ...any) {
	if p.run == "" {
		p.exec(query, args...)
		return
	}
	if p.used.rows > 0 {
		p.nextPart()
	}
	for p.exec(fmt.Sprint(query, " LIMIT ", max(p.limits.countInPart(largest), 1)), args...) > 0 {
		p.nextPart()
	}
}

// deleteRecords empties the tables that backups contain.
func (p *partWriter) deleteRecords() {
	tables, err := p.db.listBackupTables(p.ctx, &p.writer)
	p.fail(err)
	for _, table := range slices.Backward(tables) {
		var largest transactionSize
		if p.run != "" {
			_, largest, err = measureTable(p.ctx, &p.writer, table)
			p.fail(err)
		}
		p.execInParts(largest, "DELETE FROM `"+table+"`")
	}
}

// finish commits the last part together with the end of the marks.
func (p *partWriter) finish() error {
	if p.unmark(); p.err == nil {
		p.fail(p.Commit())
	}
	return p.err
}

// undo deletes the committed parts after an error.
func (p *partWriter) undo() error {
	if p.run == "" {
		return nil
	}
	if err := p.resume(); err != nil {
		return err
	}
	p.deleteRecords()
	return p.finish()
}
