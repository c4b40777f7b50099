//go:build servers

package sqlstore

import (
	"fmt"
	"slices"
	"testing"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// An image can have thousands of tags and members. Another one costs the database as many reads as the first ones.
func TestCostOfTagsAndMembersDoesNotGrow(t *testing.T) {
	dbtest.RunOnServers(t, testCostOfTagsAndMembersDoesNotGrow)
}

func testCostOfTagsAndMembersDoesNotGrow(t *testing.T, url string) {
	db := openSyncedDB(t, Config{URL: url})
	db.pool.SetMaxOpenConns(1) // the counters belong to a connection
	m, err := db.Images.Create(t.Context(), image.Image{ID: "4a5f2c1e-0000-4000-8000-000000000001", Status: image.Queued, Visibility: image.Shared})
	if err != nil {
		t.Fatal(err)
	}
	const byIndex = "HANDLER_READ_(KEY|NEXT|PREV|FIRST)"
	for kind, add := range map[string]func(name string) error{
		"members": func(name string) error {
			_, err := db.Images.AddMember(t.Context(), m.ID, name, -1)
			return err
		},
		"tags": func(name string) error {
			if _, err := db.Images.GetWithoutTags(t.Context(), m.ID); err != nil {
				return err
			}
			_, err := db.Images.UpdateTag(t.Context(), m.ID, name, -1, func(m *image.Image) error {
				m.Tags = append(m.Tags, name)
				return nil
			})
			return err
		},
	} {
		var reads []int
		for i := range 200 {
			before := dbtest.SumStatus(t, db.pool, byIndex)
			if err := add(fmt.Sprint("name ", i)); err != nil {
				t.Fatal(err)
			}
			reads = append(reads, dbtest.SumStatus(t, db.pool, byIndex)-before)
		}
		if first, last := slices.Max(reads[:5]), slices.Max(reads[195:]); last > first {
			t.Errorf("%s: the database reads %d rows for one of the first, and %d for one of the last", kind, first, last)
		}
	}
	change := func(limit int, fn func(m *image.Image)) error {
		_, err := db.Images.UpdateTag(t.Context(), m.ID, "name 7", limit, func(m *image.Image) error {
			fn(m)
			return nil
		})
		return err
	}
	if err := change(0, func(m *image.Image) { m.Tags = nil }); err != nil {
		t.Error(err)
	}
	if err := change(199, func(m *image.Image) { m.Tags = []string{"name 7"} }); image.KindOf(err) != image.TooLarge {
		t.Errorf("one tag too many: %v", err)
	}
	if m, err = db.Images.Get(t.Context(), m.ID); err != nil || len(m.Tags) != 199 || m.Tags[0] != "name 0" || m.Tags[7] != "name 8" {
		t.Errorf("%v, the tags are %q", err, m.Tags)
	}
}
