package sqlstore

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// askWriter returns the result of a check after some statements, which it then rolls back.
func askWriter(t *testing.T, db *DB, statements string, check func(*writer) bool) bool {
	t.Helper()
	tx, err := db.pool.BeginWrite(t.Context(), db.pool.DB)
	testkit.Must(t, err)
	defer tx.Rollback()
	if statements != "" {
		tx.Exec(statements)
	}
	answer := check(&writer{Tx: tx, db: db.core})
	testkit.Must(t, tx.Err())
	return answer
}

func TestMissingRowsAreNoticed(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	testkit.Must(t, db.Owners.Join(t.Context(), "n1"))
	dbtest.Upload(t, db.Registry, "a", "key")
	dbtest.Upload(t, db.Registry, "other", "key")
	testkit.Must(t, db.Disks.HoldImage(t.Context(), "a", "host", false))
	dbtest.ExecAll(t, db.pool, "UPDATE images SET checksum = 'c'", "INSERT INTO glimpse_kept_objects (token) VALUES ('other')")
	upload := func(state registry.UploadState, lease int64, a lockedUpload) func(*writer) bool {
		a.Token, a.ImageID, a.State, a.LeaseUntil = "t", "a", state, time.UnixMicro(lease)
		return func(w *writer) bool { return w.lacksRows(a) }
	}
	halfLoaded := func(w *writer) bool { return w.Value("SELECT " + isHalfLoaded).Bool() }
	marked := func(w *writer) bool { w.db.markHolds(w.Tx); return areHoldsMissing(w.Tx) }
	accepted := func(w *writer) bool { acceptHolds(w.Tx); return w.Value("SELECT " + hasHoldsSetting).Bool() }
	live, deleted := lockedUpload{}, lockedUpload{imageDeleted: true}
	const (
		noLocations   = "DELETE FROM image_locations;"
		noOwnLocation = "DELETE FROM image_locations WHERE image_id = 'a'"
		noMark        = "DELETE FROM glimpse_holds WHERE image_id <> 'a'"
	)
	for name, c := range map[string]struct {
		check  func(*writer) bool
		change string
		want   bool
	}{
		"no image":                {upload(registry.UploadLive, 0, lockedUpload{imageMissing: true}), "", true},
		"no kept object":          {upload(registry.UploadFailed, keptLease, live), "", true},
		"kept object":             {upload(registry.UploadFailed, keptLease, live), "UPDATE glimpse_kept_objects SET token = 't'", false},
		"failed":                  {upload(registry.UploadFailed, 0, live), noLocations, false},
		"done":                    {upload(registry.UploadDone, keptLease, live), "", false},
		"done, no location":       {upload(registry.UploadDone, 0, live), noOwnLocation, true},
		"foreign, no location":    {upload(registry.UploadForeign, 0, live), noOwnLocation, true},
		"deleted":                 {upload(registry.UploadFailed, 0, deleted), noOwnLocation, false},
		"deleted, empty table":    {upload(registry.UploadFailed, 0, deleted), noLocations, true},
		"deleted, never active":   {upload(registry.UploadFailed, 0, deleted), noLocations + "UPDATE images SET checksum = NULL WHERE id = 'a'", false},
		"deactivated images":      {halfLoaded, noLocations + "UPDATE images SET status = 'deactivated'", true},
		"delayed deletions":       {halfLoaded, noLocations + "UPDATE images SET status = 'pending_delete'", true},
		"queued images":           {halfLoaded, noLocations + "UPDATE images SET status = 'queued'", false},
		"empty images":            {halfLoaded, noLocations + "UPDATE images SET size = 0", false},
		"new hold during a load":  {marked, noMark, true},
		"lost holds are accepted": {accepted, noMark, false},
		"holds stay marked":       {accepted, "", true},
		"no secret":               {(*writer).lacksSettings, "", true},
		"secret":                  {(*writer).lacksSettings, "INSERT INTO glimpse_setting VALUES ('secret', 's')", false},
	} {
		if got := askWriter(t, db, c.change, c.check); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestEmptyTableIsCompleteOnlyIfAllImagesAreDeleted(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.Upload(t, db.Registry, "a", "key")
	for _, step := range []struct {
		change string
		want   bool
	}{
		{"UPDATE images SET deleted = 0", true},
		{"DELETE FROM image_locations", false},
		{"UPDATE images SET deleted = 1, status = 'pending_delete'", false},
		{"UPDATE images SET status = 'deleted'", true},
		{"DELETE FROM images", false},
	} {
		dbtest.ExecAll(t, db.pool, step.change)
		if got, err := db.seemsLoaded(t.Context(), "image_locations"); got != step.want || err != nil {
			t.Errorf("%s: %v, %v", step.change, got, err)
		}
	}
}
