package sqlstore

import (
	"slices"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// Glance returns the column unchanged, and its clients refuse an image with an empty
// kernel_id.
func TestNullPropertiesAreStoredAsNull(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url})
		nulls := func(id string) (names []string) {
			names, err := engine.QueryStrings(t.Context(), db.pool, "SELECT name FROM image_properties WHERE image_id = ? AND deleted = 0 AND value IS NULL ORDER BY name", id)
			testkit.Must(t, err)
			return names
		}
		change := func(id string, to map[string]string) {
			t.Helper()
			if _, err := db.Images.Update(t.Context(), id, func(m *image.Image) error { m.Properties = to; return nil }); err != nil {
				t.Fatal(err)
			}
		}
		m, err := db.Images.Create(t.Context(), image.Image{
			ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private, Properties: map[string]string{"kernel_id": "", "os": ""},
		})
		testkit.Must(t, err)
		if got := nulls(m.ID); !slices.Equal(got, []string{"kernel_id"}) {
			t.Errorf("after creation: %v", got)
		}
		change(m.ID, map[string]string{"kernel_id": uuid.New().String(), "ramdisk_id": ""})
		if got := nulls(m.ID); !slices.Equal(got, []string{"ramdisk_id"}) {
			t.Errorf("after a change: %v", got)
		}
		change(m.ID, nil)
		change(m.ID, map[string]string{"kernel_id": ""})
		if got := nulls(m.ID); !slices.Equal(got, []string{"kernel_id"}) {
			t.Errorf("after the property was added again: %v", got)
		}
	})
}
