package engine

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/registry/base/meter"
)

// Cell is a value as text. The drivers return bytes, integers, booleans or times.
type Cell struct{ sql.NullString }

// StringPtr returns nil for NULL.
func (c Cell) StringPtr() *string {
	if !c.Valid {
		return nil
	}
	return &c.String
}

// IntPtr returns nil unless the value is an integer.
func (c Cell) IntPtr() *int64 {
	if !c.Valid {
		return nil
	}
	n, err := strconv.ParseInt(c.String, 10, 64)
	if err != nil {
		return nil
	}
	return &n
}

// Int returns 0 unless the value is an integer.
func (c Cell) Int() int64 {
	if n := c.IntPtr(); n != nil {
		return *n
	}
	return 0
}

// Bool returns false for NULL.
func (c Cell) Bool() bool { return c.String == "1" || c.String == "true" }

// Time returns the zero value for NULL. Glance on SQLite writes fractions of a second; MySQL's columns have none.
func (c Cell) Time() (time.Time, error) {
	if !c.Valid {
		return time.Time{}, nil
	}
	for _, layout := range []string{"2006-01-02 15:04:05.999999999", time.RFC3339Nano, "2006-01-02 15:04:05.999999999-07:00"} {
		if t, err := time.Parse(layout, c.String); err == nil {
			return t.UTC(), nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time", c.String)
}

// TimePtr returns nil for NULL.
func (c Cell) TimePtr() (*time.Time, error) {
	t, err := c.Time()
	if err != nil || !c.Valid {
		return nil, err
	}
	return &t, nil
}

// ReadRows yields rows, whose cells are valid until the next one. If the caller of a pool stops early, it loses the
// connection, instead of reading on.
func ReadRows(ctx context.Context, q Querier, query string, args ...any) iter.Seq2[[]Cell, error] {
	return func(yield func([]Cell, error) bool) {
		defer meter.Begin(ctx, meter.Database).End()
		var err error
		if w, ok := q.(interface{ Fail(error) }); ok { // a Tx, or a type that embeds one
			// The server may have ended the transaction, and would commit each later statement on its own.
			//mutate:delete registry/sqlstore.TestFailedReadEndsTransaction
			defer func() { w.Fail(err) }()
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		rows, err := q.QueryContext(ctx, query, args...)
		if err != nil {
			yield(nil, err)
			return
		}
		defer rows.Close()
		columns, err := rows.Columns()
		cells, to := make([]Cell, len(columns)), make([]any, len(columns))
		for i := range cells {
			to[i] = &cells[i]
		}
		for err == nil && rows.Next() {
			if err = rows.Scan(to...); err == nil && !yield(cells, nil) {
				switch q.(type) {
				case *Pool, *sql.DB:
					cancel() // before Close, which would read them
				}
				return
			}
		}
		if err = cmp.Or(err, rows.Err()); err != nil {
			yield(nil, err)
		}
	}
}

// QueryRows returns the results of parse for all rows.
func QueryRows[T any](ctx context.Context, q Querier, parse func([]Cell) (T, error), query string, args ...any) (all []T, err error) {
	for c, err := range ReadRows(ctx, q, query, args...) {
		if err != nil {
			return nil, err
		}
		v, err := parse(c)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, nil
}

// QueryRow returns the first row of a query, or nil.
func QueryRow(ctx context.Context, q Querier, query string, args ...any) ([]Cell, error) {
	all, err := QueryRows(ctx, q, func(c []Cell) ([]Cell, error) { return slices.Clone(c), nil }, query, args...)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// QueryStrings returns the first column of all rows.
func QueryStrings(ctx context.Context, q Querier, query string, args ...any) ([]string, error) {
	return QueryRows(ctx, q, func(c []Cell) (string, error) { return c[0].String, nil }, query, args...)
}

// Placeholders returns n question marks.
func Placeholders(n int) string {
	return strings.TrimSuffix(strings.Repeat("?, ", n), ", ")
}

// CurrentSecond returns the time without fractions, which MySQL's columns don't store.
func CurrentSecond() time.Time { return time.Now().UTC().Truncate(time.Second) }
