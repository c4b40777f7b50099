package storage

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
)

func TestRecordedStoreKeepsItsRestrictions(t *testing.T) {
	db := openSitesDatabase(t)
	site := announceSite(t, db, "az1", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	st := site.All()[0]
	st.ReadOnly, st.Unshared, st.NoDiskCache, st.StoreRaw, st.RawRule.MaxSize = true, true, true, true, 7
	got := site.recordedStore(describedRecord{storeDescription: describeStore(st, site.places["az1"])})
	if !got.ReadOnly || !got.Unshared || !got.NoDiskCache || !got.MemoryOnly || !got.StoreRaw || got.RawRule.MaxSize != 7 || !got.Credentials {
		t.Errorf("%+v", got)
	}
	other := announceSite(t, db, "az2", nil).Index()
	if other.Owner("s3://127.0.0.1:1/bucket-az1/x") == nil || other.Owner("s3://127.0.0.1:1/other/x") != nil {
		t.Error("the recorded store must own only its bucket")
	}
}

func TestMembersKeepTheirZonedStoresRecorded(t *testing.T) {
	db := openSitesDatabase(t)
	plain := zonedBucket("none", 0)
	delete(plain, "zone")
	s := announceSite(t, db, "az1", map[string]config.Store{"az1": zonedBucket("az1", 0), "az2": zonedBucket("az2", 0), "plain": plain})
	expectRecords := func(want int) {
		t.Helper()
		records, err := db.Nodes.StoreRecords(t.Context())
		if err != nil || len(records) != want {
			t.Fatalf("want %d records, got %+v, %v", want, records, err)
		}
		for _, r := range records {
			if r.InZone != (r.Store == "az1") {
				t.Errorf("%+v", r)
			}
		}
	}
	expectRecords(2)

	testkit.Must(t, db.Nodes.RecordStores(t.Context(), "az1", nil)) // as after a restore of the database
	expectRecords(0)
	testkit.Must(t, s.Refresh(t.Context()))
	expectRecords(2)

	s.NodeID, s.Config.Node.Role = "hypervisor", "client"
	testkit.Must(t, s.Announce(t.Context(), 1))
	expectRecords(2)
}

func TestDamagedAndOutdatedRecordsAddNoStore(t *testing.T) {
	s := announceSite(t, openSitesDatabase(t), "az1", nil)
	s.directory.apply([]registry.StoreRecord{
		{Store: "good", Node: "az2", Zone: "az2", Description: `{"Type": "s3"}`},
		{Store: "damaged", Node: "az2", Zone: "az2", Description: `{"Type": "s3", "ReadOnly": "yes"}`},
		{Store: "outdated", Node: "az1", Zone: "az1", Description: `{"Type": "s3"}`},
	})
	for _, id := range []string{"good", "damaged", "outdated"} {
		if known := s.Index().ByID(id) != nil; known != (id == "good") {
			t.Errorf("%s: %t", id, known)
		}
	}
}

func TestEachDifferenceOfARunningNodeIsAConflict(t *testing.T) {
	s := announceSite(t, openSitesDatabase(t), "az1", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	for name, change := range map[string]func(*describedRecord){
		"zone":    func(r *describedRecord) { r.Zone = "other" },
		"type":    func(r *describedRecord) { r.Type = "swift" },
		"bucket":  func(r *describedRecord) { r.Place.Container = "other" },
		"stopped": func(r *describedRecord) { r.Zone, r.Live = "other", false },
	} {
		r := describedRecord{registry.StoreRecord{Zone: "az1", Live: true}, describeStore(s.All()[0], s.places["az1"])}
		change(&r)
		s.directory.reportConflicts(map[string][]describedRecord{"az1": {r}})
		if got := s.Conflicts(); (len(got) == 0) != (name == "stopped") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
