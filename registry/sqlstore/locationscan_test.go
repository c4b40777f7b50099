package sqlstore

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

const scannedObject = "file:///store/object"

// shareScan searches until the database has a shared scan, and returns a context that uses the scan.
func shareScan(t *testing.T, db *DB) context.Context {
	t.Helper()
	ctx := registry.WithBulkDeletion(t.Context())
	for range ownScans + 1 {
		_, err := db.Deletions.IsReferenced(ctx, image.LocationIn("main", scannedObject))
		testkit.Must(t, err)
	}
	scan := db.scans.current.Load()
	if scan == nil {
		t.Fatal("the searches share no scan")
	}
	scan.ended = time.Now().Add(time.Hour) // also on a slow machine
	return ctx
}

func checkReferenced(ctx context.Context, t *testing.T, db *DB, url secret.Text, want bool) {
	t.Helper()
	if is, err := db.Deletions.IsReferenced(ctx, image.LocationIn("main", url)); err != nil || is != want {
		t.Errorf("%s is in use: %t, want %t: %v", url.Reveal(), is, want, err)
	}
}

func openWithLocations(t *testing.T, url string) *DB {
	db := openSyncedDB(t, Config{URL: url})
	addUploadedImages(t, db, 2*newestRows)
	return db
}

func openSQLiteWithLocations(t *testing.T) *DB {
	return openWithLocations(t, "sqlite:"+filepath.Join(dbtest.MemoryDir(t), "x.db"))
}

func insertLocationRow(row int, url string) string {
	return fmt.Sprintf("INSERT INTO image_locations (id, image_id, value, created_at, deleted, meta_data)"+
		" VALUES (%d, 'i0', '%s', '2026-01-01 00:00:00', 0, '{}')", row, url)
}

const renameFirstObject = "UPDATE image_locations SET value = '" + scannedObject + "' WHERE id = 1"

func TestSharedScanFindsLaterLocations(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openWithLocations(t, url)
		const gap = 2*newestRows - 10 // another server has given this id to a row, and has not committed yet
		dbtest.ExecAll(t, db.pool, fmt.Sprint("DELETE FROM image_locations WHERE id = ", gap),
			"UPDATE image_locations SET value = '"+reservedURL+"', deleted = 1, status = 'deleted' WHERE id = 5")
		ctx := shareScan(t, db)
		checkReferenced(ctx, t, db, "file:///store/i1.", true)
		checkReferenced(ctx, t, db, "file://localhost/store/%691.", true)
		for url, change := range map[secret.Text]string{
			"file:///store/new":      insertLocationRow(1000, "file:///store/new"),
			"file:///store/late":     insertLocationRow(gap, "file:///store/late"),
			"file:///store/reserved": "UPDATE image_locations SET value = 'file:///store/reserved', deleted = 0, status = 'active' WHERE id = 5",
		} {
			checkReferenced(ctx, t, db, url, false)
			dbtest.ExecAll(t, db.pool, change)
			checkReferenced(ctx, t, db, url, true)
		}
		dbtest.ExecAll(t, db.pool, "UPDATE image_locations SET deleted = 1, status = 'deleted' WHERE image_id = 'i1'")
		checkReferenced(ctx, t, db, "file:///store/i1.", false)
	})
}

func TestSingleDeletionReadsAllLocations(t *testing.T) {
	db := openSQLiteWithLocations(t)
	shareScan(t, db)
	dbtest.ExecAll(t, db.pool, renameFirstObject)
	checkReferenced(t.Context(), t, db, scannedObject, true)
}

func TestSharedScanExpires(t *testing.T) {
	db := openSQLiteWithLocations(t)
	ctx := shareScan(t, db)
	dbtest.ExecAll(t, db.pool, renameFirstObject)
	db.scans.current.Load().ended = time.Now().Add(-scanLifetime)
	checkReferenced(ctx, t, db, scannedObject, true)
}

func TestSharedScanEndsWithItsTable(t *testing.T) {
	db := openSQLiteWithLocations(t)
	ctx := shareScan(t, db)
	dbtest.ExecAll(t, db.pool, "DELETE FROM image_locations", insertLocationRow(1, scannedObject))
	checkReferenced(ctx, t, db, scannedObject, true)
}

func TestSharedScanKeepsDataOfUndecryptableLocation(t *testing.T) {
	url := "sqlite:" + filepath.Join(dbtest.MemoryDir(t), "x.db")
	_, err := openSyncedDB(t, Config{URL: url, EncryptionKey: dbtest.Key}).Images.Create(t.Context(), newImageAt("rbd://f/images/x/snap"))
	testkit.Must(t, err)
	db := openWithLocations(t, url)
	checkReferenced(shareScan(t, db), t, db, scannedObject, true)
}
