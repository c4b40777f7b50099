package sqlstore

import (
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// A command such as store copy runs for hours, while users delete images.
func TestForEachImageContinuesAfterDeletedImages(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		dbtest.AddImages(t, db.pool, walkPage.Limit+10)
		testkit.Must(t, engine.RunStatements(t.Context(), db.pool.DB, []string{"UPDATE images SET os_hidden = 1 WHERE id LIKE 'public-1%'"}))
		want, err := engine.QueryStrings(t.Context(), db.pool, "SELECT id FROM images WHERE deleted = 0 ORDER BY id")
		testkit.Must(t, err)
		var got []string
		testkit.Must(t, db.Images.ForEachImage(t.Context(), func(m image.Image) (err error) {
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

func TestSQLiteFindsExistingImagesByID(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	ids := make([]string, 500)
	step := func(c []engine.Cell) (string, error) { return c[3].String, nil }
	plan, err := engine.QueryRows(t.Context(), db.pool, step, "EXPLAIN QUERY PLAN "+existingImages+engine.InList(ids), engine.AppendStrings(nil, ids)...)
	if err != nil || !strings.Contains(strings.Join(plan, "\n"), "sqlite_autoindex_images_1 (id=?)") {
		t.Errorf("%q, %v", plan, err)
	}
}

func TestSQLiteFindsTasksByImage(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	where := db.ImportTasks.filterTasks(registry.TaskQuery{ImageID: "i", Owner: "p"}).Join()
	step := func(c []engine.Cell) (string, error) { return c[3].String, nil }
	query := "EXPLAIN QUERY PLAN SELECT " + taskColumns + taskTables + " WHERE " + where.SQL
	plan, err := engine.QueryRows(t.Context(), db.pool, step, query, where.Args...)
	if err != nil || !strings.Contains(strings.Join(plan, "\n"), "ix_tasks_image_id") {
		t.Errorf("%q, %v", plan, err)
	}
}
