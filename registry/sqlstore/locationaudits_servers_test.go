//go:build servers

package sqlstore

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestScheduleOfAuditsReadsOnlyNewLocations(t *testing.T) {
	dbtest.RunOnServers(t, testScheduleOfAuditsReadsOnlyNewLocations)
}

func testScheduleOfAuditsReadsOnlyNewLocations(t *testing.T, url string) {
	db := openSyncedDB(t, Config{URL: url})
	dbtest.AddImages(t, db.pool, 2000)
	addLocations := func(images string) {
		t.Helper()
		if _, err := db.pool.Exec("INSERT INTO image_locations (image_id, value, created_at, deleted) SELECT id, 'file:///x', created_at, 0 FROM images WHERE " + images); err != nil {
			t.Fatal(err)
		}
	}
	schedule := func() (scheduled int) {
		t.Helper()
		testkit.Must(t, db.Audits.ScheduleAudits(t.Context(), time.Hour))
		testkit.Must(t, db.pool.QueryRow("SELECT COUNT(*) FROM glimpse_location_audits").Scan(&scheduled))
		return scheduled
	}
	db.pool.SetMaxOpenConns(1) // the server counts the rows of each connection
	addLocations("1 = 1")
	if n := schedule(); n != 8000 {
		t.Errorf("%d locations are scheduled, want all", n)
	}
	addLocations("id = 'public-1-0'")
	before := dbtest.CountReads(t, db.pool)
	testkit.Must(t, db.Audits.ScheduleAudits(t.Context(), time.Hour))
	// The server reads each of the newest 1,000 locations three or five times, depending on the plan that its statistics suggest.
	if n := dbtest.CountReads(t, db.pool) - before; n >= 8000 {
		t.Errorf("%d rows read, want fewer than in one scan of the locations", n)
	}
	if n := schedule(); n != 8001 {
		t.Errorf("%d locations are scheduled, want the new one too", n)
	}
}
