package sqlstore

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestRestoreAdaptsRecordsToTheTimeSinceTheBackup(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		ctx := t.Context()
		dbtest.Upload(t, db.Registry, "a", "key")
		deleteImage(t, db.Registry, dbtest.Upload(t, db.Registry, "b", "key").ID)
		testkit.Must(t, db.Disks.HoldImage(ctx, "a", "host", false))
		dbtest.ExecAll(t, db.pool, `INSERT INTO glimpse_uploads (token, image_id, locator, state, lease_until, store, node, first)
			SELECT *, 'main', 'n1', 0 FROM (VALUES
			('failed', 'a', 'file:///a', 'failed', 0), ('own-name', 'a', 'file:///a-token', 'failed', 0),
			('deleted', 'b', 'file:///b', 'failed', 0), ('running', 'a', 'file:///a', 'live', 0),
			('overdue', 'a', 'file:///a', 'live', 0), ('waiting', 'a', 'file:///a', 'live', 1 << 60))`,
			"INSERT INTO glimpse_kept_objects (token, expired) VALUES ('overdue', 1), ('waiting', 1)")
		var file bytes.Buffer
		_, err := db.Backup(ctx, &file)
		testkit.Must(t, err)
		time.Sleep(time.Hour)
		_, err = db.Restore(ctx, bytes.NewReader(file.Bytes()), true)
		testkit.Must(t, err)
		dbtest.CheckRows(t, db.pool, "SELECT token FROM glimpse_uploads WHERE state = 'clean'", "failed overdue")
		renewed := time.Now().Add(registry.HoldLife).UnixMicro()
		dbtest.CheckRows(t, db.pool, fmt.Sprint("SELECT image_id FROM glimpse_holds WHERE expires = ", renewed), "a")
		for _, want := range []bool{true, false} {
			if got, err := db.Settings.IsRestored(ctx); got != want || err != nil {
				t.Errorf("restored is %v, want %v: %v", got, want, err)
			}
			testkit.Must(t, db.Settings.ForgetRestore(ctx))
		}
		dbtest.CheckRows(t, db.pool, "SELECT name FROM glimpse_setting", holdsSetting)
	})
}
