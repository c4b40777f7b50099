package sqlstore

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
)

// addImages adds n public and n private images of one owner, and a deleted copy of each. Each has its
// own name, property and tag, and a tag and a property that all have.
func addImages(t *testing.T, db *DB, n int) {
	t.Helper()
	concat, at, numbers := "CONCAT(v, '-', seq, '-', d)", "'2026-01-01 00:00:00' + INTERVAL seq SECOND", fmt.Sprintf(
		// The servers allow 1,000 recursions.
		"WITH RECURSIVE s(k) AS (SELECT 0 UNION ALL SELECT k + 1 FROM s WHERE k < 199) SELECT 200 * a.k + b.k + 1 AS seq FROM s a, s b"+
			" WHERE 200 * a.k + b.k < %d ORDER BY seq", n)
	if db.address.path != "" {
		concat, at = "v || '-' || seq || '-' || d", "datetime('2026-01-01', seq || ' seconds')"
		numbers = fmt.Sprintf("WITH RECURSIVE s(seq) AS (SELECT 1 UNION ALL SELECT seq + 1 FROM s WHERE seq < %d) SELECT seq FROM s", n)
	}
	for _, query := range []string{
		"INSERT INTO images (id, name, owner, status, visibility, min_disk, min_ram, protected, os_hidden, created_at, updated_at, deleted)" +
			" SELECT " + concat + ", " + concat + ", 'p', 'active', v, 0, 0, 0, 0, " + at + ", " + at + ", d" +
			" FROM (" + numbers + ") numbers, (SELECT 'public' AS v UNION ALL SELECT 'private') visibilities, (SELECT 0 AS d UNION ALL SELECT 1) deletions",
		"INSERT INTO image_tags (image_id, value, created_at, deleted) SELECT id, name, created_at, 0 FROM images UNION ALL SELECT id, 'all', created_at, 0 FROM images",
		"INSERT INTO image_properties (image_id, name, value, created_at, deleted) SELECT id, 'own', name, created_at, 0 FROM images UNION ALL SELECT id, 'same', 'all', created_at, 0 FROM images",
		"INSERT INTO image_members (image_id, member, status, can_share, created_at, deleted) SELECT id, 'm', 'accepted', 0, created_at, 0 FROM images WHERE id LIKE 'private-4_-%'",
		"UPDATE images SET visibility = 'shared' WHERE visibility = 'private'",
	} {
		if _, err := db.pool.Exec(query); err != nil {
			t.Fatal(err)
		}
	}
}

func TestListsWorkAfterIndexesAreDropped(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		addImages(t, db, 100)
		if page, err := db.List(t.Context(), registry.Query{Admin: true, Limit: 25}); err != nil || len(page) != 25 {
			t.Error(len(page), err)
		}
		for _, x := range indexes {
			if _, err := db.pool.Exec(db.dialect.dropIndex(x.table, x.name)); err != nil {
				t.Fatal(err)
			}
		}
		for name, q := range fastLists {
			if page, err := db.List(t.Context(), listCallers["owner"](q)); err != nil || len(page) == 0 {
				t.Error(name, len(page), err)
			}
		}
	})
}

// SQLite does not count the rows that it reads, but its plan shows the columns that limit them.
func TestListsUseIndexesOfSQLite(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	addImages(t, db, 100)
	for name, q := range fastLists {
		for caller, as := range listCallers {
			q := as(q)
			if page, err := db.List(t.Context(), q); err != nil || len(page) == 0 {
				t.Errorf("%s, %s: %d images, %v", name, caller, len(page), err)
			}
			for _, step := range explain(t, db, q) {
				// Otherwise it reads all images in this order, or sorts them, or searches each image twice.
				if strings.Contains(step, "SCAN images") || strings.Contains(step, "SCAN i USING") || strings.Contains(step, "image_idx") || strings.Contains(step, "SEARCH r USING INDEX") || strings.Contains(step, "(member=?)") || !q.Admin && strings.Contains(step, "images_created") ||
					strings.HasSuffix(step, "(deleted=?)") && !strings.Contains(step, "glimpse_images_name") {
					t.Errorf("%s, %s: %s", name, caller, step)
				}
			}
		}
	}
}

// fastLists are lists that clients request often.
var fastLists = map[string]registry.Query{
	"newest":            {},
	"next page":         {Marker: "public-77-0"},
	"by name":           {Sort: []registry.SortKey{{Field: "name"}}},
	"by name, next":     {Sort: []registry.SortKey{{Field: "name"}}, Marker: "public-77-0"},
	"by name, reversed": {Sort: []registry.SortKey{{Field: "name", Desc: true}}, Marker: "public-77-0"},
	"public by name":    {Visibility: "public", Sort: []registry.SortKey{{Field: "name"}}},
	"shared":            {Visibility: "shared"},
	"one name":          {Equals: []registry.FieldFilter{{Field: "name", Values: []string{"public-77-0"}}}},
	"active":            {Equals: []registry.FieldFilter{{Field: "status", Values: []string{"active"}}}},
	"rare tag":          {Tags: []string{"public-77-0"}},
	"common tag":        {Tags: []string{"all"}},
	"rare property":     {Equals: []registry.FieldFilter{{Field: "own", Property: true, Values: []string{"public-77-0"}}}},
	"common property":   {Equals: []registry.FieldFilter{{Field: "same", Property: true, Values: []string{"all"}}}},
}

var listCallers = map[string]func(registry.Query) registry.Query{
	"admin":  func(q registry.Query) registry.Query { q.Admin, q.Limit = true, 25; return q },
	"owner":  func(q registry.Query) registry.Query { q.Project, q.Limit = "p", 25; return q },
	"member": func(q registry.Query) registry.Query { q.Project, q.Limit = "m", 25; return q },
}

// explain returns the steps of SQLite's plans for both types of search.
func explain(t *testing.T, db *DB, q registry.Query) (steps []string) {
	t.Helper()
	s, err := db.newPageSearch(t.Context(), q)
	testkit.Must(t, err)
	queries := []clause{s.orderedQuery(clause{})}
	for _, c := range s.listCandidates() {
		queries = append(queries, s.candidatesQuery(c))
	}
	for _, query := range queries {
		for c, err := range readRows(t.Context(), db.pool, "EXPLAIN QUERY PLAN "+query.sql, query.args...) {
			testkit.Must(t, err)
			steps = append(steps, c[3].String)
		}
	}
	return steps
}
