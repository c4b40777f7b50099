package sqlstore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A command such as store copy runs for hours, while users delete images.
func TestForEachImageContinuesAfterDeletedImages(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		addImages(t, db, walkPage.Limit+10)
		testkit.Must(t, runStatements(t.Context(), db.pool, []string{"UPDATE images SET os_hidden = 1 WHERE id LIKE 'public-1%'"}))
		want, err := queryStrings(t.Context(), db.pool, "SELECT id FROM images WHERE deleted = 0 ORDER BY id")
		testkit.Must(t, err)
		var got []string
		testkit.Must(t, db.ForEachImage(t.Context(), func(m image.Image) (err error) {
			if got = append(got, m.ID); len(got)%walkPage.Limit == 0 {
				_, err = db.pool.Exec("UPDATE images SET deleted = 1 WHERE id = ?", m.ID)
			}
			return err
		}))
		if !slices.Equal(got, want) {
			t.Errorf("got %d images, want these %d in order", len(got), len(want))
		}
	})
}

func TestSQLiteReadsPagesByIDWithoutSorting(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	addImages(t, db, 5)
	q := registry.Query{Admin: true, Visibility: "all", Sort: []registry.SortKey{{Field: "id"}}, Marker: "public-1-0", Limit: 2}
	s, err := db.newPageSearch(t.Context(), q)
	testkit.Must(t, err)
	page := s.orderedQuery(clause{})
	step := func(c []cell) (string, error) { return c[3].String, nil }
	plan, err := queryRows(t.Context(), db.pool, step, "EXPLAIN QUERY PLAN "+page.sql, page.args...)
	if err != nil || !strings.Contains(strings.Join(plan, "\n"), "sqlite_autoindex_images_1 (id>?)") {
		t.Errorf("%q, %v", plan, err)
	}
}

func TestSQLiteFindsExistingImagesByID(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	ids := make([]string, 500)
	step := func(c []cell) (string, error) { return c[3].String, nil }
	plan, err := queryRows(t.Context(), db.pool, step, "EXPLAIN QUERY PLAN "+existingImages+inList(ids), appendStrings(nil, ids)...)
	if err != nil || !strings.Contains(strings.Join(plan, "\n"), "sqlite_autoindex_images_1 (id=?)") {
		t.Errorf("%q, %v", plan, err)
	}
}

// Released versions have no such indexes, and a start can end between two of them.
func TestMissingIndexesOfOwnTablesAreAdded(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		x := ownIndexes[1]
		testkit.Must(t, runStatements(t.Context(), db.pool, []string{db.dialect.dropIndex(x.table, x.name)}))
		db.AddOwnIndexes(t.Context(), "n1")
		if missing, err := db.findMissingIndexes(t.Context(), db.pool, ownIndexes); err != nil || len(missing) > 0 {
			t.Error(missing, err)
		}
	})
}

// Each attempt behind a dump delays requests, so their number must not grow with the nodes.
func TestNodesTakeTurnsToAddIndexes(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	x := ownIndexes[0]
	testkit.Must(t, runStatements(t.Context(), db.pool, []string{db.dialect.dropIndex(x.table, x.name)}))
	_, _, err := db.ClaimService(t.Context(), indexerLease, "n1", time.Hour, true)
	testkit.Must(t, err)
	if done, err := db.takeIndexerTurn(t.Context(), "n2"); done || err != nil {
		t.Errorf("during the turn of another node: %v, %v", done, err)
	}
}
