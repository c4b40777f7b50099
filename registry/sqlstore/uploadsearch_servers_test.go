//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
)

func TestIdleReaperReadsNoRowForEachImage(t *testing.T) {
	const images = 20 * walkedUploads
	ctx, db := t.Context(), openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	testkit.Must(t, db.Join(ctx, "node"))
	addUploadedImages(t, db, images)
	execAll(t, db, "SET GLOBAL userstat = 1", "ANALYZE TABLE images, glimpse_uploads",
		"INSERT INTO glimpse_names SELECT token, locator, '', 'published', 0 FROM glimpse_uploads")
	rowsRead := func() (n int) {
		const query = "SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_schema = DATABASE()"
		testkit.Must(t, db.pool.QueryRow(query).Scan(&n))
		return n
	}
	before := rowsRead()
	all, err := db.UploadsToClean(ctx, 100, registry.StoreAccess{Stores: []string{"main"}})
	if n := rowsRead() - before; err != nil || len(all) > 0 || n < walkedUploads || n > images/2 {
		t.Errorf("the search has read %d rows, and found %d uploads: %v", n, len(all), err)
	}
}
