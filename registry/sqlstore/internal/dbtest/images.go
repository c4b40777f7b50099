package dbtest

import (
	"fmt"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// AddImages adds n public and n private images of one owner, and a deleted copy of each. Each has its
// own name, property and tag, and a tag and a property that all have.
func AddImages(t *testing.T, pool *engine.Pool, n int) {
	t.Helper()
	concat, at, numbers := "CONCAT(v, '-', seq, '-', d)", "'2026-01-01 00:00:00' + INTERVAL seq SECOND", fmt.Sprintf(
		// The servers allow 1,000 recursions.
		"WITH RECURSIVE s(k) AS (SELECT 0 UNION ALL SELECT k + 1 FROM s WHERE k < 199) SELECT 200 * a.k + b.k + 1 AS seq FROM s a, s b"+
			" WHERE 200 * a.k + b.k < %d ORDER BY seq", n)
	if !pool.HasServer() {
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
		if _, err := pool.ExecContext(t.Context(), query); err != nil {
			t.Fatal(err)
		}
	}
}

// Upload makes an active image with a row in each of Glimpse's tables.
func Upload(t *testing.T, db registry.Registry, id, key string) image.Image {
	t.Helper()
	disk, container := "raw", "bare"
	m, err := db.Create(t.Context(), image.Image{ID: id, Status: image.Queued, Visibility: image.Private, DiskFormat: &disk, ContainerFormat: &container})
	testkit.Must(t, err)
	up, err := db.BeginUpload(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	if m, err = db.CompleteUpload(t.Context(), up.Token, registry.Activation{
		Size: 1, HashAlgo: "sha512", HashValue: "h", URL: secret.Text("file:///" + id), Node: "n1", Key: key, Segments: [][]byte{{1}, {2}},
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := db.AddHashJob(t.Context(), m.ID, time.Hour); err != nil {
		t.Fatal(err)
	}
	return m
}

// EventTargets are the targets for events in the tests.
var EventTargets = []string{"one", "two"}

// NewQueuedImage returns a queued image with both formats.
func NewQueuedImage() image.Image {
	return image.Image{
		ID: uuid.New().String(), Name: new("img"), Status: image.Queued, Visibility: image.Shared, Owner: new("p1"),
		DiskFormat: new("raw"), ContainerFormat: new("bare"),
	}
}

// CreateImage stores an image, and returns the stored record.
func CreateImage(t *testing.T, r registry.Registry, m image.Image) image.Image {
	t.Helper()
	stored, err := r.Create(t.Context(), m)
	testkit.Must(t, err)
	return stored
}

// GetImage returns an image that must exist.
func GetImage(t *testing.T, r registry.Registry, id string) image.Image {
	t.Helper()
	m, err := r.Get(t.Context(), id)
	testkit.Must(t, err)
	return m
}
