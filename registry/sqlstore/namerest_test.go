package sqlstore

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

func TestOnlyNamesOfOneImageRestLonger(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		dbtest.Upload(t, db.Registry, "late", "a")
		dbtest.Upload(t, db.Registry, "other", "b")
		_, err := db.pool.Exec("INSERT INTO glimpse_names SELECT token, image_id, '', 'resting', 1 FROM glimpse_uploads")
		testkit.Must(t, err)
		testkit.Must(t, db.Uploads.ExtendNameRest(t.Context(), "late"))
		blocked, err := engine.QueryStrings(t.Context(), db.pool, "SELECT locator FROM glimpse_names WHERE blocked_until > "+db.dialect.CurrentTime())
		if err != nil || !slices.Equal(blocked, []string{"late"}) {
			t.Errorf("%q, %v", blocked, err)
		}
	})
}
