package backup

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// Replication groups and Galera limit the size of a transaction. So a large backup goes into a database without records in
// several parts. From the first part to the last one, alembic_version has two more rows. Every release refuses to start with a
// revision that it does not know, and registry.accept_schema can accept only one of them.
const (
	// incompleteMark comes first in the alphabet, so that the error of an earlier release names it.
	incompleteMark = schema.RestoreMarkPrefix + "is_incomplete"
	// runMarkPrefix begins a random name. A restore may write only while its own name is there.
	runMarkPrefix = schema.RestoreMarkPrefix + "run_"
)

// restorePlan says how Restore writes.
type restorePlan struct {
	limits  transactionLimits
	replace bool // existing records may be deleted
	inParts bool // never together with replace
}

const largeReplaceAdvice = "Restore into an empty database, which takes several transactions, or raise the limit"

// planRestore returns Conflict if the database can't take the backup, and changes nothing.
func (a *Archiver) planRestore(ctx context.Context, backup TransactionSize, replace bool) (p restorePlan, err error) {
	//mutate:false TestRestoreChecksBeforeSchemaAndInTransaction
	if err := a.checkRestorable(ctx, a.pool, replace); err != nil {
		return p, err
	}
	p.replace = replace
	if p.limits, err = a.readTransactionLimits(ctx); err != nil || len(p.limits.list) == 0 {
		return p, err
	}
	return a.fitIntoLimits(ctx, p, backup)
}

// fitIntoLimits completes the plan for a server that limits transactions.
func (a *Archiver) fitIntoLimits(ctx context.Context, p restorePlan, backup TransactionSize) (restorePlan, error) {
	filled, isHalfRestored, err := a.findRecords(ctx, a.pool)
	if err != nil {
		return p, err
	}
	//mutate:false TestOnlyDatabaseWithoutRecordsIsRestoredInParts
	if filled != "" {
		return p, a.checkReplaceable(ctx, p.limits, backup)
	}
	p.replace, p.inParts = false, isHalfRestored || p.limits.countInPart(backup) == 0
	return p, nil
}

// checkReplaceable returns Conflict if one transaction certainly can't delete all records and insert the backup.
func (a *Archiver) checkReplaceable(ctx context.Context, limits transactionLimits, needed TransactionSize) error {
	tables, err := a.listBackupTables(ctx, a.pool)
	if err != nil {
		return err
	}
	for _, table := range tables {
		existing, _, err := measureTable(ctx, a.pool, table)
		if err != nil {
			return err
		}
		//mutate:false TestOnlyDatabaseWithoutRecordsIsRestoredInParts
		if !limits.logsDeletedRows {
			existing.Bytes = 0
		}
		needed = needed.plus(existing)
	}
	//mutate:false TestLargeReplacementIsRefused
	if limit, ok := limits.findExceeded(needed); ok {
		return image.Errorf(image.Conflict, "--replace needs one transaction, so that a failure keeps the existing records. "+
			"It would have at least %d rows and %d bytes, and the server has the limit %s. Nothing has changed. %s",
			needed.Rows, needed.Bytes, limit, largeReplaceAdvice)
	}
	return nil
}

// PartWriter writes in one transaction, or after mark in several. As with engine.Tx, the first error ends all writing.
type PartWriter struct {
	engine.Tx // of the current part; a pointer to this field stays valid for all parts
	archiver  *Archiver
	pool      *sql.DB
	limits    transactionLimits
	run       string          // this restore's row in alembic_version; "": there is only one transaction
	used      TransactionSize // by the current part
}

func (p *PartWriter) begin(ctx context.Context) error {
	tx, err := p.archiver.pool.BeginWrite(ctx, p.pool)
	if err == nil {
		p.Tx, p.used = *tx, TransactionSize{}
	}
	return err
}

// unmark removes the marks of all restores, and reports whether there were any.
func (p *PartWriter) unmark() bool {
	return p.Exec("DELETE FROM alembic_version WHERE version_num LIKE ?", schema.RestoreMarkPrefix+"%") > 0
}

// mark commits the marks. Several parts may follow.
func (p *PartWriter) mark() {
	p.Exec("INSERT INTO alembic_version (version_num) VALUES (?)", incompleteMark)
	if p.Err() == nil {
		p.run = runMarkPrefix + rand.Text()[:12]
		p.NextPart()
	}
}

// NextPart commits the current part and begins another one. Without marks, it does nothing.
func (p *PartWriter) NextPart() {
	if p.run == "" {
		return
	}
	p.Exec("INSERT INTO alembic_version (version_num) VALUES (?)", p.run)
	if p.Err() == nil {
		p.Fail(p.Commit())
	}
	if p.Err() == nil {
		p.Fail(p.resume())
	}
}

// resume begins a part, unless another restore has taken the database: a paused process loses the schema lock. Each part
// deletes and inserts the row, because clusters detect only conflicts between writes.
func (p *PartWriter) resume() error {
	if err := p.begin(p.Ctx); err != nil {
		return err
	}
	//mutate:false TestOvertakenRestoreStops
	//mutate:replace TestRestoreWritesOnlyWithItsOwnMark version_num = ? => version_num <> ?
	if p.Exec("DELETE FROM alembic_version WHERE version_num = ?", p.run) == 0 {
		p.Fail(image.Errorf(image.Conflict, "another restore has taken over the database"))
	}
	return p.Err()
}

// reserve counts a row. If the row needs a new part, reserve first calls flush for the rows that wait.
func (p *PartWriter) reserve(row TransactionSize, flush func() error) error {
	//mutate:false TestMarksStayUntilTheLastPart
	if p.run != "" && p.used.Rows > 0 && p.limits.countInPart(p.used.plus(row)) == 0 {
		p.Fail(flush())
		p.NextPart()
	}
	p.used = p.used.plus(row)
	return p.Err()
}

// ExecInParts executes an UPDATE or a DELETE that matches no row twice. largest is the size of the largest change of a row.
func (p *PartWriter) ExecInParts(largest TransactionSize, query string, args ...any) {
	if p.run == "" {
		p.Exec(query, args...)
		return
	}
	if p.used.Rows > 0 {
		p.NextPart()
	}
	for p.Exec(fmt.Sprint(query, " LIMIT ", max(p.limits.countInPart(largest), 1)), args...) > 0 {
		p.NextPart()
	}
}

// deleteRecords empties the tables that backups contain.
func (p *PartWriter) deleteRecords() {
	tables, err := p.archiver.listBackupTables(p.Ctx, &p.Tx)
	p.Fail(err)
	for _, table := range slices.Backward(tables) {
		var largest TransactionSize
		if p.run != "" {
			_, largest, err = measureTable(p.Ctx, &p.Tx, table)
			p.Fail(err)
		}
		p.ExecInParts(largest, "DELETE FROM `"+table+"`")
	}
}

// finish commits the last part together with the end of the marks.
func (p *PartWriter) finish() error {
	if p.unmark(); p.Err() == nil {
		p.Fail(p.Commit())
	}
	return p.Err()
}

// undo deletes the committed parts after an error.
func (p *PartWriter) undo() error {
	if p.run == "" {
		return nil
	}
	if err := p.resume(); err != nil {
		return err
	}
	p.deleteRecords()
	return p.finish()
}
