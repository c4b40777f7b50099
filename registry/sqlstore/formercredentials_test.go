package sqlstore

import (
	"bytes"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestDatabaseOfSecondReleaseKeepsCredentials(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		for _, c := range []struct {
			version    int64
			used, want bool
		}{{15, true, true}, {17, true, false}, {15, false, false}} {
			dbtest.ResetSchema(t, db.pool, c.version)
			if c.used {
				_, err := db.Settings.InitSetting(t.Context(), "secret", "s")
				testkit.Must(t, err)
			}
			restored := openDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
			var file bytes.Buffer
			_, err := db.Backup(t.Context(), &file)
			testkit.Must(t, err)
			_, err = restored.Restore(t.Context(), bytes.NewReader(file.Bytes()), false)
			testkit.Must(t, err)
			testkit.Must(t, db.Sync(t.Context()))
			for name, db := range map[string]*DB{"upgraded": db, "restored": restored} {
				if got, err := db.Settings.KeepsCredentials(t.Context()); got != c.want || err != nil {
					t.Errorf("%+v, %s: %v, %v", c, name, got, err)
				}
			}
		}
	})
}
