//go:build servers

package search

import (
	"testing"

	"glimpse/registry/sqlstore/internal/dbtest"
)

// The number of rows that a list reads must not grow with the number of images. Here, it could be
// thousands.
func TestListsReadFewRows(t *testing.T) { dbtest.RunOnServers(t, testListsReadFewRows) }

func testListsReadFewRows(t *testing.T, url string) {
	const limit = 700
	finder := openFinder(t, url)
	dbtest.AddImages(t, finder.pool, 500)
	finder.limits = searchLimits{candidates: 50, inOrder: [2]int{50, 100}}
	if _, err := finder.schema.UsableIndexes(t.Context()); err != nil {
		t.Fatal(err)
	}
	finder.pool.SetMaxOpenConns(1) // the server counts the rows of each connection
	for name, q := range fastLists {
		for caller, as := range listCallers {
			q := as(q)
			before := dbtest.CountReads(t, finder.pool)
			page, err := finder.FindPage(t.Context(), q)
			if n := dbtest.CountReads(t, finder.pool) - before; err != nil || len(page) == 0 || n > limit {
				t.Errorf("%s, %s: %d images, %d rows read, %v", name, caller, len(page), n, err)
			}
		}
	}
}
