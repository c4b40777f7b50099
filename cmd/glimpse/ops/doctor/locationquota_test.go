package doctor

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/sqlstore/sqltest"
)

func TestLocationQuotaMustCoverAllSites(t *testing.T) {
	db, c := sqltest.New(t, 0), config.Default()
	c.Cluster.Label = "test"
	c.Stores = map[string]config.Store{"east": {"type": "file", "path": t.TempDir(), "zone": "east"}, "web": {"type": "http"}}
	testkit.Must(t, db.RecordStores(t.Context(), "centre", []registry.StoreRecord{
		{Store: "centre", Description: "{}"},
		{Store: "east", Description: "{}"},
		{Store: "west", Description: "{}"},
		{Store: "archive", Description: `{"ReadOnly": true}`},
	}))
	for quota, want := range map[int]bool{2: true, 3: false, -1: false} {
		var r, offline Report
		c.API.ImageLocationQuota = quota
		testkit.Must(t, checkLocations(t.Context(), c, db.DB, &r))
		if strings.Contains(fmt.Sprint(r.Findings), "api.image_location_quota") != want {
			t.Errorf("quota %d: %v", quota, r.Findings)
		}
		var tests ServiceTests
		checkLocationQuota(t.Context(), c, nil, offline.FindingsLog(SettingDoubtful), tests.Skip)
		if len(offline.Findings) > 0 || (len(tests) == 1) != (quota >= 0) {
			t.Errorf("quota %d, without the database: %v, %v", quota, offline.Findings, tests)
		}
	}
	if n := countSiteStores(config.Default(), nil); n != 0 {
		t.Errorf("a cloud without sites has %d stores that count", n)
	}
}
