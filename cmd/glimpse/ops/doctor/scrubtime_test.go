package doctor

import (
	"strings"
	"testing"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/sqlstore/sqltest"
)

func TestNotesCountImagesThatAreDue(t *testing.T) {
	db := sqltest.New(t, time.Minute)
	db.Exec("INSERT INTO images (id, status, created_at, deleted_at, deleted, min_disk, min_ram, visibility) " +
		"SELECT column1, column2, datetime(), datetime('now', -column1 || ' days'), 1, 0, 0, 'shared' " +
		"FROM (VALUES (1, 'pending_delete'), (3, 'pending_delete'), (4, 'pending_delete'), (500, 'deleted'))")
	for scrubTime, want := range map[time.Duration]string{
		48 * time.Hour: "2 of 3 restorable", 240 * time.Hour: "", config.MaxScrubTime: "your cloud; 0 of 3 restorable",
	} {
		var c config.Config
		c.API.ScrubTime = scrubTime
		if notes := describeScrubbing(t.Context(), c, db.DB); notes != nil {
			t.Errorf("without delayed_delete: %q", notes)
		}
		c.API.DelayedDelete = true
		got := strings.Join(describeScrubbing(t.Context(), c, db.DB), "; ")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the notes are %q", scrubTime, got)
		}
	}
}
