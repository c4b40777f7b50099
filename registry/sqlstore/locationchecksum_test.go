package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestNewChecksumEndsPinAndHash(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		id := dbtest.Upload(t, db.Registry, "old", "key").Locations[0].ID
		expect := func(change string, wantPin, wantHash bool) {
			t.Helper()
			dbtest.ExecAll(t, db.pool, "UPDATE images SET "+change)
			_, pinned, err := db.Hashes.LoadPin(ctx, id)
			testkit.Must(t, err)
			_, hashed, err := db.Hashes.VerifiedContent(ctx, id)
			testkit.Must(t, err)
			bulk, err := bulkReads{db.core}.readLocations(ctx, []string{"old"})
			testkit.Must(t, err)
			f := bulk[id]
			if pinned != wantPin || hashed != wantHash || (f.Pin != nil) != pinned || (f.Content != nil) != hashed {
				t.Errorf("%s: pin %v, hash %v, %+v", change, pinned, hashed, f)
			}
		}
		expect("checksum = 'aa', os_hash_value = NULL", true, true)
		_, err := db.Purger.PurgeLeftovers(ctx, 0)
		testkit.Must(t, err)
		expect("checksum = 'AA'", true, true)
		expect("checksum = 'bb'", false, false)
		if pin, err := db.Hashes.SavePin(ctx, registry.Pin{LocationID: id, Validator: "new"}); err != nil || pin.Validator != "new" {
			t.Errorf("%+v %v", pin, err)
		}
		expect("name = 'other'", true, false)
		expect("checksum = 'cc'", false, false)
	})
}
