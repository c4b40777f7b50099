//go:build servers

package sqlstore

import (
	"fmt"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestSharedScanSeesUncommittedLocation(t *testing.T) {
	db := openWithLocations(t, testenv.MariaDB(t))
	dbtest.ExecAll(t, db.pool, "DELETE FROM image_locations WHERE id = 5")
	slow, err := db.pool.BeginTx(t.Context(), nil)
	testkit.Must(t, err)
	_, err = slow.ExecContext(t.Context(), insertLocationRow(5, scannedObject))
	testkit.Must(t, err)
	ctx := shareScan(t, db)
	testkit.Must(t, slow.Commit())
	checkReferenced(ctx, t, db, scannedObject, true)
}

func TestManyDeletionsShareOneScan(t *testing.T) {
	const images, deleted = 5000, 30
	db := openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	addUploadedImages(t, db, images)
	dbtest.ExecAll(t, db.pool, fmt.Sprint("UPDATE image_locations SET deleted = 1, status = 'deleted' WHERE id <= ", deleted),
		"UPDATE images SET deleted = 1, status = 'deleted' WHERE id IN (SELECT image_id FROM image_locations WHERE deleted = 1)")
	ctx := registry.WithBulkDeletion(t.Context())
	rows := countRowsRead(t, db, func() {
		for i := range deleted {
			if may, err := db.Deletions.ReapUpload(ctx, fmt.Sprint("i", i)); err != nil ||
				may != registry.DeleteObject {
				t.Fatal(may, err)
			}
		}
	})
	if rows > deleted*images/3 {
		t.Errorf("%d deletions have read %d rows among %d images", deleted, rows, images)
	}
}
