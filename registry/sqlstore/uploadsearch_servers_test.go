//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestIdleReaperReadsNoRowForEachImage(t *testing.T) {
	const images = 20 * walkedUploads
	ctx, db := t.Context(), openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	testkit.Must(t, db.Owners.Join(ctx, "node"))
	addUploadedImages(t, db, images)
	dbtest.ExecAll(t, db.pool, "INSERT INTO glimpse_names SELECT token, locator, '', 'published', 0 FROM glimpse_uploads")
	rows := countRowsRead(t, db, func() {
		if all, err := db.Deletions.UploadsToClean(ctx, 100, registry.StoreAccess{Stores: []string{"main"}}); err != nil || len(all) > 0 {
			t.Errorf("the search has found %d uploads: %v", len(all), err)
		}
	})
	if rows < walkedUploads || rows > images/2 {
		t.Errorf("the search has read %d rows", rows)
	}
}
