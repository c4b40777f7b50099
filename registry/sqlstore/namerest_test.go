package sqlstore

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyNamesOfOneImageRestLonger(t *testing.T) {
	runOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		upload(t, db, "late", "a")
		upload(t, db, "other", "b")
		_, err := db.pool.Exec("INSERT INTO glimpse_names SELECT token, image_id, '', 'resting', 1 FROM glimpse_uploads")
		testkit.Must(t, err)
		testkit.Must(t, db.ExtendNameRest(t.Context(), "late"))
		blocked, err := queryStrings(t.Context(), db.pool, "SELECT locator FROM glimpse_names WHERE blocked_until > "+db.dialect.currentTime())
		if err != nil || !slices.Equal(blocked, []string{"late"}) {
			t.Errorf("%q, %v", blocked, err)
		}
	})
}
