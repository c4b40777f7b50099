//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestSearchByTagWithoutIndexReadsTagsOnce(t *testing.T) {
	const images, tags = 2000, 200
	db := openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	addUploadedImages(t, db, images)
	dbtest.ExecAll(t, db.pool, "DROP INDEX glimpse_tags_value ON image_tags",
		"INSERT INTO image_tags (image_id, value, created_at, deleted)"+
			" SELECT id, id, created_at, 0 FROM images WHERE id LIKE '%7'")
	rows := countRowsRead(t, db, func() {
		ids, err := db.Images.finder.FindPage(t.Context(), registry.Query{Admin: true, Tags: []string{"i7"}, Limit: 2})
		if err != nil || len(ids) != 1 || ids[0] != "i7" {
			t.Error(ids, err)
		}
	})
	if rows > tags*3/2 {
		t.Errorf("the search has read %d rows", rows)
	}
	for limit, want := range map[int]bool{images: true, images + 1: false} {
		got, err := db.NeedsOptimize(t.Context(), limit)
		if testkit.Must(t, err); got != want {
			t.Errorf("from %d images on: %v", limit, got)
		}
	}
}
