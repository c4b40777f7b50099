package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestOnlyLostRecordsCountAsGone(t *testing.T) {
	for _, engine := range dbtest.EngineNames() {
		t.Run(engine, func(t *testing.T) {
			db, err := Open(t.Context(), Config{URL: dbtest.Engines[engine](t)})
			testkit.Must(t, err)
			defer db.Close()
			expect := func(when string, last Trace, gone bool) Trace {
				t.Helper()
				r, err := db.Settings.CheckRecords(t.Context(), last)
				if err != nil || r.AreGone != gone {
					t.Fatalf("%s: %+v, %v", when, r, err)
				}
				testkit.Must(t, db.Settings.ShareRecords(t.Context(), r))
				return r.Trace
			}
			exec := func(statement string) { t.Helper(); dbtest.ExecAll(t, db.pool, statement) }
			addImage := func(id, year string) {
				exec("INSERT INTO images (id, status, created_at, deleted, min_disk, min_ram, protected, visibility)" +
					" VALUES ('" + id + "', 'active', '" + year + "-01-01 00:00:00', 0, 0, 0, 0, 'public')")
			}
			begin := func(secret string) {
				exec("DELETE FROM images")
				exec("DELETE FROM glimpse_setting")
				exec("INSERT INTO glimpse_setting (name, value) VALUES ('secret', '" + secret + "')")
			}

			expect("a new cloud without tables", Trace{}, false)
			testkit.Must(t, db.Sync(t.Context()))
			begin("a")
			unused := expect("a new cloud", Trace{}, false)
			addImage("old", "2020")
			used := expect("an upgrade", Trace{}, false)
			begin("a")
			expect("a purge, or an early backup", used, false)
			begin("b")
			expect("the former database had no images", unused, false)
			addImage("older", "2019")
			expect("a dump of Glance's tables", used, false)

			begin("b")
			expect("an empty database", used, true)
			addImage("new", "2021")
			expect("a new upload, seen by a new node", Trace{}, true)
			addImage("old", "2020")
			expect("a later dump of Glance's tables", used, false)
			exec("DELETE FROM images")
			expect("a purge after that dump", used, false)

			begin("c")
			expect("a second loss", used, true)
			testkit.Must(t, db.Settings.AcceptLoss(t.Context()))
			expect("a deliberate new start", used, false)

			exec("ALTER TABLE images RENAME TO other_images")
			if r, err := db.Settings.CheckRecords(t.Context(), used); err == nil || r.AreGone {
				t.Errorf("while a dump replaces a table: %+v, %v", r, err)
			}
			exec("DROP TABLE glimpse_setting")
			expect("no tables", used, true)
		})
	}
}
