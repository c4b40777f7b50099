package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
)

// Every node asks for work several times a minute, and nearly always finds none. A transaction costs at least four statements,
// so these questions use a single statement, and begin a transaction only if there is something to change.

// isTrue evaluates a condition without a transaction.
func (db *DB) isTrue(ctx context.Context, op, condition string, args ...any) (bool, error) {
	defer db.observe(op)()
	c, err := queryRow(ctx, db.pool, "SELECT "+condition, args...)
	return c != nil && c[0].bool(), db.wrap(ctx, op, err)
}

// tryUpdate executes an UPDATE without a transaction, and reports whether it has matched a row. After a conflict with another
// writer, the result is false.
func (db *DB) tryUpdate(ctx context.Context, op, query string, args ...any) (matched bool, err error) {
	defer db.observe(op)()
	var rows int64
	result, err := db.pool.ExecContext(ctx, query, args...)
	if err == nil {
		rows, err = result.RowsAffected()
	}
	if err != nil && db.dialect.classifyError(err) == retryable {
		return false, nil
	}
	return rows > 0, db.wrap(ctx, op, err)
}

// hasDueJob returns the condition that a queue has a due job that meets a further condition.
func (db *DB) hasDueJob(queue, and string) string {
	return "EXISTS (SELECT 1 FROM " + queue + " WHERE due <= " + db.dialect.currentTime() + and + ")"
}

// HasDueImports reports whether DueCopies or ClaimTask may find work.
func (db *DB) HasDueImports(ctx context.Context, stores, nodes []string) (bool, error) {
	nodes = slices.Concat([]string{""}, nodes)
	args := appendStrings([]any{string(registry.CopyRequested), string(registry.CopyByRule)}, slices.Concat(stores, nodes))
	return db.isTrue(ctx, "due imports", db.hasDueJob(copyJobTable, " AND state IN (?, ?) AND store"+inList(stores))+
		" OR EXISTS (SELECT 1 FROM glimpse_tasks WHERE lease_until <= "+db.dialect.currentTime()+" AND node"+inList(nodes)+")", args...)
}
