package sqlstore

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestObjectsAndTheirImages(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openSyncedDB(t, Config{URL: url, EncryptionKey: "0123456789abcdef"})
		for id, status := range map[string]image.Status{"active": "", "deleted": image.Deleted, "pending": image.PendingDelete} {
			dbtest.Upload(t, db.Registry, id, id)
			if status == "" {
				continue
			}
			if _, err := db.Images.Update(t.Context(), id, func(m *image.Image) error { m.Status = status; return nil }); err != nil {
				t.Fatal(err)
			}
		}
		var read []string
		for after := int64(0); ; {
			page, err := db.Inventory.LocationsAfter(t.Context(), after, 1)
			testkit.Must(t, err)
			if len(page) == 0 {
				break
			}
			if after = page[0].ID; page[0].URL.Reveal() != "file:///"+page[0].ImageID {
				t.Errorf("the location of %s is wrong", page[0].ImageID)
			}
			read = append(read, page[0].ImageID)
		}
		if slices.Sort(read); !slices.Equal(read, []string{"active", "pending"}) {
			t.Errorf("locations of %v", read)
		}
		o, err := db.Inventory.ObjectOwners(t.Context(), []string{"active", "deleted", "unknown"})
		if err != nil || len(o.Locations) != 1 || len(o.Uploads) != 2 || !slices.Equal(o.Existing, []string{"active"}) {
			t.Fatalf("%+v %v", o, err)
		}
		for _, up := range o.Uploads {
			if up.Pending != (up.ImageID == "deleted") {
				t.Errorf("the reaper deletes the data of %s: %v", up.ImageID, up.Pending)
			}
		}
		refs := map[string][]string{"k1": {"active"}, "k2": {"deleted", "gone"}}
		if images, err := db.Caches.ImagesWithData(t.Context(), refs); err != nil || !reflect.DeepEqual(images, map[string][]string{"k1": {"active"}}) {
			t.Errorf("%v %v", images, err)
		}
		for age, want := range map[time.Duration][]string{0: {"deleted", "gone"}, time.Hour: {"gone"}} {
			if ids, err := db.Caches.UnusedImages(t.Context(), []string{"active", "deleted", "gone"}, age); err != nil || !slices.Equal(ids, want) {
				t.Errorf("unused after %s: %v, want %v: %v", age, ids, want, err)
			}
		}
		if all, err := db.Inventory.CountLeftovers(t.Context(), time.Hour); err != nil || len(all) != 0 {
			t.Errorf("%+v %v", all, err)
		}
		if all, err := db.Inventory.CountLeftovers(t.Context(), 0); err != nil || !slices.Contains(all, registry.TableCount{Table: "glimpse_hashing", Count: 1}) {
			t.Errorf("%+v %v", all, err)
		}
	})
}
