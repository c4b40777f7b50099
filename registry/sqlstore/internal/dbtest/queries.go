package dbtest

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/engine"
)

// CheckRows compares the first column of a query's rows with a list of words, in any order.
func CheckRows(t *testing.T, pool *engine.Pool, query, want string) {
	t.Helper()
	got, err := engine.QueryStrings(t.Context(), pool, query)
	testkit.Must(t, err)
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(strings.FieldsSeq(want))) {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// FailEachQuery calls read once for each of its queries, and lets only that query fail. read must return the error.
func FailEachQuery(t *testing.T, pool *engine.Pool, read func(engine.Querier) error) {
	t.Helper()
	for n := 1; ; n++ {
		q := &failingQuerier{Querier: pool, left: n}
		err := read(q)
		if q.left > 0 {
			testkit.Must(t, err)
			return
		}
		if !errors.Is(err, sql.ErrConnDone) {
			t.Errorf("query %d has failed, and the result is %v", n, err)
		}
	}
}

type failingQuerier struct {
	engine.Querier
	left int
}

func (q *failingQuerier) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	if q.left--; q.left == 0 {
		return nil, sql.ErrConnDone
	}
	return q.Querier.QueryContext(ctx, query, args...)
}
