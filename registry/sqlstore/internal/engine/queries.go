package engine

import (
	"context"
	"database/sql"
	"time"
)

// Now returns the time of the database. A wrong clock of a node must never make data look old.
func (p *Pool) Now(ctx context.Context, q Querier) (time.Time, error) {
	var us int64
	err := q.QueryRowContext(ctx, "SELECT "+p.Dialect.CurrentTime()).Scan(&us)
	return time.UnixMicro(us).UTC(), err
}

// Querier is a pool or a transaction.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// IsTrue evaluates a condition without a transaction.
func (p *Pool) IsTrue(ctx context.Context, op, condition string, args ...any) (bool, error) {
	defer p.Observe(op)()
	c, err := QueryRow(ctx, p.DB, "SELECT "+condition, args...)
	return c != nil && c[0].Bool(), p.Wrap(ctx, op, err)
}

// TryUpdate executes an UPDATE without a transaction, and reports whether it has matched a row. After a conflict with another
// writer, the result is false.
func (p *Pool) TryUpdate(ctx context.Context, op, query string, args ...any) (matched bool, err error) {
	defer p.Observe(op)()
	var rows int64
	result, err := p.DB.ExecContext(ctx, query, args...)
	if err == nil {
		rows, err = result.RowsAffected()
	}
	if err != nil && p.Dialect.classifyError(err) == retryable {
		return false, nil
	}
	return rows > 0, p.Wrap(ctx, op, err)
}

// ListTables returns the names of all tables.
func (p *Pool) ListTables(ctx context.Context, q Querier) ([]string, error) {
	return QueryStrings(ctx, q, p.Dialect.tablesQuery())
}

// ReadVariables returns those of the named variables that the server has.
func (p *Pool) ReadVariables(ctx context.Context, q Querier, names ...string) (map[string]string, error) {
	values := map[string]string{}
	if p.monitor == nil { // SQLite has no server
		return values, nil
	}
	for c, err := range ReadRows(ctx, q, "SHOW VARIABLES WHERE Variable_name"+InList(names), AppendStrings(nil, names)...) {
		if err != nil {
			return nil, err
		}
		values[c[0].String] = c[1].String
	}
	return values, nil
}
