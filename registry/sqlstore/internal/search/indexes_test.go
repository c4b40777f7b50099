package search

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

func TestListsWorkAfterIndexesAreDropped(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		finder := openFinder(t, url)
		dbtest.AddImages(t, finder.pool, 100)
		if page, err := finder.FindPage(t.Context(), registry.Query{Admin: true, Limit: 25}); err != nil || len(page) != 25 {
			t.Error(len(page), err)
		}
		for _, x := range schema.Indexes {
			if _, err := finder.pool.Exec(finder.pool.Dialect.DropIndex(x.Table, x.Name)); err != nil {
				t.Fatal(err)
			}
		}
		for name, q := range fastLists {
			if page, err := finder.FindPage(t.Context(), listCallers["owner"](q)); err != nil || len(page) == 0 {
				t.Error(name, len(page), err)
			}
		}
	})
}

// SQLite does not count the rows that it reads, but its plan shows the columns that limit them.
func TestListsUseIndexesOfSQLite(t *testing.T) {
	finder := openFinder(t, dbtest.Engines["sqlite"](t))
	dbtest.AddImages(t, finder.pool, 100)
	for name, q := range fastLists {
		for caller, as := range listCallers {
			q := as(q)
			if page, err := finder.FindPage(t.Context(), q); err != nil || len(page) == 0 {
				t.Errorf("%s, %s: %d images, %v", name, caller, len(page), err)
			}
			for _, step := range explain(t, finder, q) {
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
func explain(t *testing.T, finder *Finder, q registry.Query) (steps []string) {
	t.Helper()
	s, err := finder.newPageSearch(t.Context(), q)
	testkit.Must(t, err)
	queries := []engine.Clause{s.orderedQuery(engine.Clause{})}
	for _, c := range s.listCandidates() {
		queries = append(queries, s.candidatesQuery(c))
	}
	for _, query := range queries {
		for c, err := range engine.ReadRows(t.Context(), finder.pool, "EXPLAIN QUERY PLAN "+query.SQL, query.Args...) {
			testkit.Must(t, err)
			steps = append(steps, c[3].String)
		}
	}
	return steps
}

func TestSQLiteReadsPagesByIDWithoutSorting(t *testing.T) {
	finder := openFinder(t, dbtest.Engines["sqlite"](t))
	dbtest.AddImages(t, finder.pool, 5)
	q := registry.Query{Admin: true, Visibility: "all", Sort: []registry.SortKey{{Field: "id"}}, Marker: "public-1-0", Limit: 2}
	s, err := finder.newPageSearch(t.Context(), q)
	testkit.Must(t, err)
	page := s.orderedQuery(engine.Clause{})
	step := func(c []engine.Cell) (string, error) { return c[3].String, nil }
	plan, err := engine.QueryRows(t.Context(), finder.pool, step, "EXPLAIN QUERY PLAN "+page.SQL, page.Args...)
	if err != nil || !strings.Contains(strings.Join(plan, "\n"), "sqlite_autoindex_images_1 (id>?)") {
		t.Errorf("%q, %v", plan, err)
	}
}
