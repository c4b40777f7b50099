package sqlstore

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestRulesReplaceOnlyTheirOwnRecords(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		record := func(store, node string, age time.Duration) registry.RuleRecord {
			return registry.RuleRecord{Store: store, Node: node, NodeZone: "zone", Rules: "{}", Age: age}
		}
		all := []registry.RuleRecord{record("a", "1", 0), record("a", "2", time.Hour), record("b", "1", time.Hour), record("b", "2", 0)}
		testkit.Must(t, db.Keeping.RecordRules(t.Context(), all, nil))
		time.Sleep(time.Hour)
		testkit.Must(t, db.Keeping.RecordRules(t.Context(), all[:1], all[3:]))
		if got, err := db.Keeping.RuleRecords(t.Context()); err != nil || !slices.Equal(got, all[:3]) {
			t.Errorf("%v, %v", got, err)
		}
		for _, want := range []string{"", "x", "xx"} {
			if got, err := db.Keeping.KeepState(t.Context()); got != want || err != nil {
				t.Errorf("the state is %q, want %q: %v", got, want, err)
			}
			testkit.Must(t, db.Keeping.SaveKeepState(t.Context(), want+"x"))
		}
	})
}

func TestEachChangedImageIsVisitedOnce(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		for _, id := range []string{"changed", "deleted", "same"} {
			dbtest.CreateImage(t, db.Registry, imageInStores(id, "main"))
		}
		time.Sleep(1500 * time.Millisecond)
		since, err := db.Keeping.ChangesFromNow(t.Context())
		testkit.Must(t, err)
		updateImage(t, db.Registry, "changed", func(m *image.Image) { m.Properties = map[string]string{"large": ""} })
		deleteImage(t, db.Registry, "deleted")
		dbtest.CreateImage(t, db.Registry, imageInStores("copied", "main", "far"))
		dbtest.ExecAll(t, db.pool, "UPDATE images SET updated_at = NULL WHERE id IN ('copied', 'same')",
			fmt.Sprintf("UPDATE image_properties SET value = hex(zeroblob(%d))", walkPage.MaxBytes/2)) // fills a page
		for want, changes := range map[string]registry.ImageChanges{"changed copied": since, "changed copied same": {AfterLocation: 100}} {
			var got []string
			err := db.Keeping.ForEachChangedImage(t.Context(), changes, func(m image.Image) error { got = append(got, m.ID); return nil })
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("got %q, want %q: %v", got, want, err)
			}
		}
		if err := db.Keeping.ForEachChangedImage(t.Context(), since, func(image.Image) error { return io.EOF }); !errors.Is(err, io.EOF) {
			t.Errorf("the error of the caller: %v", err)
		}
	})
}

func TestEachSiteHasALimitedSchedule(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		const burst = 2 * time.Second
		for _, step := range []struct {
			site         string
			length, want time.Duration
		}{
			{"a", time.Second, 0},
			{"a", 3 * time.Second, 2 * time.Second},
			{"b", time.Hour, time.Hour - burst},
			{"a", time.Second, 3 * time.Second},
			{"b", time.Second, maxBooking + time.Second},
		} {
			if got, err := db.Keeping.BookTransfer(t.Context(), step.site, step.length, burst); err != nil || got.Round(time.Millisecond) != step.want {
				t.Errorf("%+v: %v, %v", step, got, err)
			}
		}
	})
}
