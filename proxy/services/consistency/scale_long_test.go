//go:build long

package consistency

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// manyObjects is a store with an object for each image.
type manyObjects struct {
	*mem.Store
	n int
}

func (s manyObjects) List(_ context.Context, fn func(string, backends.Locator) error) error {
	for i := range s.n {
		id := fmt.Sprintf("%08x-0000-4000-8000-000000000000", i+1)
		if err := fn(id, backends.NewLocator("mem://m/"+id)); err != nil {
			return err
		}
	}
	return nil
}

func TestCheckOfMillionImagesNeedsLittleMemory(t *testing.T) {
	const images = 1_000_000
	path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	raw, err := sql.Open("sqlite", path+"?_pragma=synchronous(0)")
	testkit.Must(t, err)
	defer raw.Close()
	const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?), m AS (SELECT i, printf('%08x-0000-4000-8000-000000000000', i) AS id FROM n) "
	for _, query := range []string{
		"INSERT INTO images (id, status, visibility, os_hidden, min_disk, min_ram, protected, created_at, updated_at, deleted) " + numbers + "SELECT id, 'active', 'private', 0, 0, 0, 0, '2026-01-01 00:00:00', '2026-01-01 00:00:00', 0 FROM m",
		"INSERT INTO image_locations (id, image_id, value, meta_data, status, created_at, deleted) " + numbers + "SELECT i, id, 'mem://m/' || id, '{}', 'active', '2026-01-01 00:00:00', 0 FROM m",
		"INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until) " + numbers + "SELECT printf('%032x', i), id, 'main', 'n1', 1, 'mem://m/' || id, 'done', 0 FROM m",
		"INSERT INTO glimpse_content (location_id, algo, hash, size, content_key) " + numbers + "SELECT i, 'sha512', '', 1, id FROM m",
		"INSERT INTO glimpse_manifest (content_key, segment, data) " + numbers + "SELECT id, 0, '' FROM m",
	} {
		_, err := raw.ExecContext(t.Context(), query, images)
		testkit.Must(t, err)
	}
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path})
	testkit.Must(t, err)
	defer db.Close()
	stores, err := origin.NewStores([]origin.Store{{ID: "main", Schemes: []string{"mem"}, Backend: manyObjects{mem.New("m"), images}}}, "main", false)
	testkit.Must(t, err)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	c := Checker{
		Registry: sqltest.JoinParts(db), Stores: stores, Found: func(p Problem) { t.Errorf("%+v", p) },
		IsElsewhere: func(context.Context, image.Location) (bool, error) { return false, nil },
		CheckName: func(_ context.Context, id, _ string) (p NameProblem, _ error) {
			return p, fmt.Errorf("the check doubts the name of the image %s", id)
		},
		CountUnusedCached: func(context.Context, time.Duration) (int, error) { return 0, nil },
	}
	begun := time.Now()
	r, err := c.Run(t.Context())
	testkit.Must(t, err)
	if r.Locations != images {
		t.Errorf("%+v", r)
	}
	runtime.ReadMemStats(&after)
	grown := int64(after.HeapSys) - int64(before.HeapSys)
	t.Logf("%s, the heap grew by %d MiB", time.Since(begun), grown>>20)
	if grown > 64<<20 {
		t.Errorf("the check needs %d MiB", grown>>20)
	}
}
