package sqlstore

import (
	"errors"
	"slices"
	"testing"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// checkQueue compares the cache queue with the wanted images, and empties it.
func checkQueue(t *testing.T, db *DB, after string, want ...string) {
	t.Helper()
	if queued, err := db.Caches.QueuedImages(t.Context()); err != nil || !slices.Equal(queued, want) {
		t.Errorf("after %s: queued %v, want %v, error %v", after, queued, want, err)
	}
	if _, err := db.Caches.UnqueueImages(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
}

func TestImageIsQueuedWhenItBeginsToMatchRule(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t), WarmCache: func(m image.Image) []string {
		if m.ID == "a" || slices.Contains(m.Tags, "golden") {
			return []string{"", "west"}
		}
		return nil
	}})
	dbtest.Upload(t, db.Registry, "a", "k1")
	dbtest.Upload(t, db.Registry, "b", "k2")
	checkQueue(t, db, "two uploads", "a")

	refused := errors.New("refused")
	for _, step := range []struct {
		name   string
		change func(m *image.Image) error
		want   []string
	}{
		{"a change that fails", func(m *image.Image) error { m.Tags = []string{"golden"}; return refused }, nil},
		{"a new tag", func(m *image.Image) error { m.Tags = []string{"golden"}; return nil }, []string{"b"}},
		{"a change of a matching image", func(m *image.Image) error { m.MinDisk++; return nil }, nil},
		{"the deactivation", func(m *image.Image) error { m.Status = image.Deactivated; return nil }, nil},
		{"the activation", func(m *image.Image) error { m.Status = image.Active; return nil }, []string{"b"}},
		{"the removal of the tag", func(m *image.Image) error { m.Tags = nil; return nil }, nil},
		{"the deletion", func(m *image.Image) error { m.Tags, m.Status = []string{"golden"}, image.Deleted; return nil }, nil},
	} {
		if _, err := db.Images.Update(t.Context(), "b", step.change); err != nil && !errors.Is(err, refused) {
			t.Fatal(err)
		}
		checkQueue(t, db, step.name, step.want...)
	}
}
