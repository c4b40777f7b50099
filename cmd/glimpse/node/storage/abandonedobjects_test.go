package storage

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// "glimpse db check --delete-unused" deletes an unused object that an upload names. The objects of an abandoned store
// must stay if the store returns.
func TestNoUploadNamesAbandonedObject(t *testing.T) {
	t.Parallel() // the command waits for the leases of records
	s := newLostSite(t)
	copied, deleted, only := s.addImage("east", "centre"), s.addImage("east"), s.addImage("east")
	s.setStatus(deleted, image.Deleted)
	testkit.Must(t, s.AbandonStore(t.Context(), "east", false, func(LostCopy) {}))
	for id, want := range map[string][]string{copied.ID: {"centre"}, deleted.ID: nil, only.ID: {"east"}} {
		owners, err := s.DB.Inventory.ObjectOwners(t.Context(), []string{id})
		testkit.Must(t, err)
		var stores []string
		for _, up := range owners.Uploads {
			if up.Locator != "" {
				stores = append(stores, up.Store)
			}
		}
		if !slices.Equal(stores, want) {
			t.Errorf("the uploads of an image name objects in %q, want %q", stores, want)
		}
	}
}
