package sqlstore

import (
	"slices"
	"strings"
	"testing"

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
func TestSyncAddsMissingIndexesOfOwnTables(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		x := ownIndexes[1]
		testkit.Must(t, runStatements(t.Context(), db.pool, []string{db.dialect.dropIndex(x.table, x.name)}))
		testkit.Must(t, db.Sync(t.Context()))
		if missing, err := db.findMissingIndexes(t.Context(), db.pool, ownIndexes); err != nil || len(missing) > 0 {
			t.Error(missing, err)
		}
	})
}
