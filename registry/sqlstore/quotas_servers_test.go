//go:build servers

package sqlstore

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/registry"
	"glimpse/registry/image"
)

// BenchmarkReserveStorage measures the quota check of an upload for projects of different sizes.
func BenchmarkReserveStorage(b *testing.B) {
	for _, images := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(images), func(b *testing.B) {
			db, err := Open(b.Context(), Config{URL: testenv.MariaDB(b)})
			if err != nil {
				b.Fatal(err)
			}
			defer db.Close()
			if err := db.Sync(b.Context()); err != nil {
				b.Fatal(err)
			}
			addActiveImages(b, db, "p", images)
			owner := "p"
			m, err := db.Images.Create(b.Context(), image.Image{ID: "new", Status: image.Queued, Visibility: image.Private, Owner: &owner})
			if err != nil {
				b.Fatal(err)
			}
			up, err := db.Uploads.BeginUpload(b.Context(), m.ID, "main", "n")
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if _, _, ok, err := db.Images.ReserveStorage(b.Context(), registry.Reservation{Token: up.Token, Project: "p", Min: 1, Max: 1, Quota: 1 << 40}); !ok || err != nil {
					b.Fatal(ok, err)
				}
			}
		})
	}
}

// addActiveImages adds images of a project with one statement per table.
func addActiveImages(b *testing.B, db *DB, project string, n int) {
	b.Helper()
	var images, locations []string
	for i := range n {
		images = append(images, fmt.Sprintf("('i%d', 'active', '2026-01-01', 0, '%s', 0, 0, 0, 5, 'shared', 0)", i, project))
		locations = append(locations, fmt.Sprintf("('i%d', 'file:///%d', '2026-01-01', 0, 'active')", i, i))
	}
	for _, statement := range []string{
		"INSERT INTO images (id, status, created_at, deleted, owner, min_disk, min_ram, protected, size, visibility, os_hidden) VALUES " + strings.Join(images, ","),
		"INSERT INTO image_locations (image_id, value, created_at, deleted, status) VALUES " + strings.Join(locations, ","),
	} {
		if _, err := db.pool.ExecContext(b.Context(), statement); err != nil {
			b.Fatal(err)
		}
	}
}
