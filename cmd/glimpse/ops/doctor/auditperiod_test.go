package doctor

import (
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/settings"
	"glimpse/registry/sqlstore/sqltest"
)

func TestNoteGivesRealAuditPeriod(t *testing.T) {
	db := sqltest.New(t, time.Minute)
	var c config.Config
	c.Audit.StorePeriod = 720 * time.Hour
	expect := func(rate settings.Size, want string) {
		t.Helper()
		c.Audit.StoreRate = rate << 20
		if got := describeAuditPeriod(t.Context(), c, db.DB); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("the note is %q, want %q", got, want)
		}
	}
	expect(16, "")
	db.Exec("INSERT INTO images (id, status, size, created_at, deleted, min_disk, min_ram, visibility) " +
		"VALUES ('a', 'active', 100 << 40, datetime(), 0, 0, 0, 'shared')")
	db.Exec("INSERT INTO image_locations (image_id, value, created_at, deleted) " +
		"VALUES ('a', 'file:///a', datetime(), 0), ('a', 'file:///b', datetime(), 1)")
	testkit.Must(t, db.ScheduleAudits(t.Context(), c.Audit.StorePeriod))
	expect(16, "75.9 days, and audit.store_period is 30.0 days. Each node would have to read 41 MiB/s")
	expect(41, "")
	expect(0, "")
	db.Exec("UPDATE glimpse_location_audits SET audited = audited - 50 * 86400000000")
	expect(41, "takes 50.0 days")
	testkit.Must(t, db.RequestAudits(t.Context(), "a", 0))
	expect(41, "")
}
