package storage

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/backends/open"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func openSitesDatabase(t *testing.T) *sqlstore.DB {
	path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	return db
}

// zonedBucket returns the keys of a store that receives no request.
func zonedBucket(zone string, weight int) config.Store {
	return config.Store{
		"type": "s3", "endpoint": "http://127.0.0.1:1", "bucket": "bucket-" + zone, "access_key": "sesame", "secret_key": "sesame",
		"zone": zone, "weight": weight,
	}
}

// announceSite opens the stores of a node whose id is its zone, and records them.
func announceSite(t *testing.T, db *sqlstore.DB, zone string, stores map[string]config.Store) *Stores {
	t.Helper()
	var parts closers
	t.Cleanup(func() { testkit.Must(t, parts.close(context.Background())) })
	p := newCommand(config.Default(), slog.New(slog.DiscardHandler), &parts)
	p.DB, p.NodeID = db, zone
	p.Config.Node.Zone, p.Config.Stores, p.Config.Cluster.Label = zone, stores, "test"
	s, err := Open(t.Context(), p)
	testkit.Must(t, err)
	testkit.Must(t, s.Announce(t.Context(), 1))
	testkit.Must(t,
		db.Nodes.SaveHeartbeat(t.Context(), registry.NodeRow{ID: zone, Zone: zone, Epoch: 1, TTL: time.Hour}))
	return s
}

func TestNodeFindsStoresThatOthersRecord(t *testing.T) {
	db := openSitesDatabase(t)
	az1 := announceSite(t, db, "az1", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	announceSite(t, db, "az2", map[string]config.Store{"az2": zonedBucket("az2", 5)})
	stores := az1.directory.stores
	az1.directory.readAt = time.Time{}
	st := stores.Find(t.Context(), image.LocationIn("az2", "s3://127.0.0.1:1/bucket-az2/x"))
	if st == nil || !st.Recorded || st.Zone != "az2" || st.Weight != 5 || len(stores.All()) != 1 {
		t.Fatalf("%+v", st)
	}
	testkit.Must(t, az1.directory.exchange(t.Context(), 0))
	if stores.Owner("s3://127.0.0.1:1/bucket-az2/x") != st {
		t.Error("the URL alone does not lead to the same store")
	}
	records, err := db.Nodes.StoreRecords(t.Context())
	if testkit.Must(t, err); len(records) != 2 || strings.Contains(records[0].Description, "sesame") {
		t.Errorf("%+v", records)
	}
}

func TestWeightOfOneSiteDoesNotWinAtOthers(t *testing.T) {
	db := openSitesDatabase(t)
	announceSite(t, db, "az0", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	announceSite(t, db, "az1", map[string]config.Store{"az1": zonedBucket("az1", 200)})
	announceSite(t, db, "az2", map[string]config.Store{"az2": zonedBucket("az2", 100)})
	stores := announceSite(t, db, "az3", map[string]config.Store{"az3": zonedBucket("az3", 100)}).directory.stores
	m := image.Image{Locations: []image.Location{image.LocationIn("az1", "x"), image.LocationIn("az2", "y"), image.LocationIn("az3", "z")}}
	if first := stores.NameOf(stores.ByWeight(m)[0]); first != "az3" {
		t.Errorf("direct_url names the store %s", first)
	}
}

func TestConflictingStoresAreProblems(t *testing.T) {
	db := openSitesDatabase(t)
	announceSite(t, db, "az1", map[string]config.Store{"ceph": zonedBucket("az1", 0), "az0": zonedBucket("az0", 0)})
	s := announceSite(t, db, "az2", map[string]config.Store{"ceph": zonedBucket("az2", 0), "az0": zonedBucket("az0", 9)})
	if got := s.Conflicts(); len(got) != 1 || got[0] != "ceph" {
		t.Error(got)
	}
}

func TestStoreWithCopiesIsForgottenOnlyByForce(t *testing.T) {
	db := openSitesDatabase(t)
	announceSite(t, db, "az1", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	s := announceSite(t, db, "az0", nil)
	testkit.Must(t, db.Nodes.RemoveNode(t.Context(), "az1", 1))
	m := origintest.Queue(t, db.Images, func(m *image.Image) { m.Locations = []image.Location{origintest.Location("az1", m.ID)} })
	missing, err := diagnosis.FindMissingStores(t.Context(), s.Config, db.Inventory, db.Nodes)
	if err != nil || len(missing) > 0 {
		t.Errorf("missing: %v, %v", missing, err)
	}
	s.Settings, err = LoadClusterSettings(t.Context(), db.Settings)
	testkit.Must(t, err)
	admin, err := s.openForCommand(s.Log)
	testkit.Must(t, err)
	refuses := func(reason string, change func(*image.Image)) {
		t.Helper()
		_, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { change(m); return nil })
		testkit.Must(t, err)
		if err := admin.ForgetStore(t.Context(), "az1", false); image.KindOf(err) != image.Conflict || !strings.Contains(err.Error(), reason) {
			t.Fatalf("want %q, got %v", reason, err)
		}
	}
	refuses("Images have copies", func(m *image.Image) { m.Status = image.Active })
	// A Glance with a single store names no store in its locations.
	refuses("Images have copies", func(m *image.Image) { m.Locations = []image.Location{{URL: "s3://127.0.0.1:1/bucket-az1/x"}} })
	refuses("The deleted image "+m.ID, func(m *image.Image) { m.Status = image.PendingDelete })
	testkit.Must(t, admin.ForgetStore(t.Context(), "az1", true))
	if testkit.Must(t, s.directory.exchange(t.Context(), 0)); s.directory.stores.ByID("az1") != nil {
		t.Error("the node still knows the store")
	}
}

func TestCephOfAnotherZoneIsCachedOnDisk(t *testing.T) {
	c := config.Default()
	c.API.ShowImageDirectURL, c.Node.Zone, c.Cluster.Label = true, "az1", "test"
	for zone, want := range map[string]bool{"": true, "az1": true, "az2": false} {
		if got := skipsDiskCache(c, open.Config{Type: "rbd", Zone: zone}); got != want {
			t.Errorf("zone %q: %t", zone, got)
		}
	}
}

func TestCheckWarnsOfIDsThatNovaConfuses(t *testing.T) {
	c := config.Default()
	c.Stores = map[string]config.Store{"az1": zonedBucket("a", 0), "az10": zonedBucket("b", 0), "az": {"type": "http"}}
	var log bytes.Buffer
	doctor.WarnOfZonedStores(t.Context(), c, slog.New(slog.NewTextHandler(&log, nil)))
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "az10") {
		t.Error(log.String())
	}
}
