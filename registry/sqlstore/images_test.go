package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var imageTests = testGroup{
	"all fields are stored": func(t *testing.T, r testRegistry) {
		m := newCompleteImage()
		before := time.Now().UTC().Truncate(time.Second)
		stored := dbtest.CreateImage(t, r, m)
		if d := cmp.Diff(m, stored, assigned); d != "" {
			t.Error(d)
		}
		if stored.CreatedAt.Before(before) || stored.CreatedAt.After(time.Now()) || !stored.UpdatedAt.Equal(stored.CreatedAt) || stored.CreatedAt.Location() != time.UTC {
			t.Errorf("created %v, updated %v", stored.CreatedAt, stored.UpdatedAt)
		}
		if stored.Version != 1 || stored.Locations[0].ID == 0 || stored.Locations[0].ID == stored.Locations[1].ID {
			t.Errorf("version %d, locations %v", stored.Version, stored.Locations)
		}
		if d := cmp.Diff(stored, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
	},
	"a record without optional fields is stored": func(t *testing.T, r testRegistry) {
		m := image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private}
		if d := cmp.Diff(m, dbtest.CreateImage(t, r, m), assigned); d != "" {
			t.Error(d)
		}
	},
	"an unknown id is not found": func(t *testing.T, r testRegistry) {
		for _, id := range []string{uuid.New().String(), "", "🚀", "a\x00b", "' OR 1=1", strings.Repeat("x", 300)} {
			_, err := r.Get(t.Context(), id)
			checkKind(t, err, image.NotFound)
			_, err = r.Update(t.Context(), id, func(*image.Image) error { t.Error("called"); return nil })
			checkKind(t, err, image.NotFound)
			_, err = r.Member(t.Context(), id, "🚀")
			checkKind(t, err, image.NotFound)
		}
	},
	"the id of a deleted image can't be used again": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.Create(t.Context(), m)
		checkKind(t, err, image.Conflict)
		deleteImage(t, r, m.ID)
		_, err = r.Create(t.Context(), m)
		checkKind(t, err, image.Conflict)
	},
	"an update stores all changes": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		change := func(m *image.Image) {
			m.Name, m.Owner, m.Size, m.Checksum = nil, new("p2"), nil, new("c")
			m.Hidden, m.MinDisk, m.Visibility, m.Status = false, 7, image.Private, image.Deactivated
			m.Properties["os"], m.Properties["new"] = "", "1"
			delete(m.Properties, "long")
		}
		want := m.Clone()
		change(&want)
		stored := updateImage(t, r, m.ID, change)
		if d := cmp.Diff(want, stored, assigned); d != "" {
			t.Error(d)
		}
		if stored.Version != m.Version+1 {
			t.Errorf("version %d after %d", stored.Version, m.Version)
		}
		if d := cmp.Diff(stored, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
	},
	"an update without a change keeps the version": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		if d := cmp.Diff(m, updateImage(t, r, m.ID, func(*image.Image) {})); d != "" {
			t.Error(d)
		}
	},
	"an error of the callback cancels the update": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		own := errors.New("own")
		_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error { m.Name = nil; m.Tags = nil; return own })
		if !errors.Is(err, own) {
			t.Errorf("got %v", err)
		}
		if d := cmp.Diff(m, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
	},
	"a deleted property can be added again": func(t *testing.T, r testRegistry) {
		m := dbtest.NewQueuedImage()
		m.Properties = map[string]string{"a": "1", "b": "2"}
		dbtest.CreateImage(t, r, m)
		for i := range 3 {
			updateImage(t, r, m.ID, func(m *image.Image) { delete(m.Properties, "a") })
			if got := dbtest.GetImage(t, r, m.ID).Properties; !maps.Equal(got, map[string]string{"b": "2"}) {
				t.Fatalf("got %v", got)
			}
			updateImage(t, r, m.ID, func(m *image.Image) { m.Properties["a"] = fmt.Sprint(i) })
			if got := dbtest.GetImage(t, r, m.ID).Properties; !maps.Equal(got, map[string]string{"a": fmt.Sprint(i), "b": "2"}) {
				t.Fatalf("got %v", got)
			}
		}
	},
	"tags keep their order": func(t *testing.T, r testRegistry) {
		m := dbtest.NewQueuedImage()
		m.Tags = []string{"c", "a", "b"}
		dbtest.CreateImage(t, r, m)
		got := updateImage(t, r, m.ID, func(m *image.Image) { m.Tags = []string{"b", "0", "c"} }).Tags
		if want := []string{"c", "b", "0"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		got = updateImage(t, r, m.ID, func(m *image.Image) { m.Tags = append(m.Tags, "a", "a") }).Tags
		if want := []string{"c", "b", "0", "a"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if got := updateImage(t, r, m.ID, func(m *image.Image) { m.Tags = nil }).Tags; len(got) != 0 {
			t.Errorf("got %v", got)
		}
	},
	"locations can be added and deleted": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		first, second := m.Locations[0], m.Locations[1]
		m = updateImage(t, r, m.ID, func(m *image.Image) {
			m.Locations = append(m.Locations[1:], image.Location{URL: "file:///c", Metadata: map[string]string{"store": "x"}, Status: "active"})
			m.Locations[0].Metadata["store"] = "late"
		})
		if len(m.Locations) != 2 || m.Locations[0].ID != second.ID || m.Locations[0].Metadata["store"] != "late" || m.Locations[1].URL != "file:///c" || m.Locations[1].ID == first.ID {
			t.Errorf("got %#v", m.Locations)
		}
	},
	"the locations of another image are refused": func(t *testing.T, r testRegistry) {
		other, m := dbtest.CreateImage(t, r, newCompleteImage()), dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations = other.Locations; return nil })
		checkKind(t, err, image.NotFound)
		if d := cmp.Diff(other, dbtest.GetImage(t, r, other.ID)); d != "" {
			t.Error(d)
		}
	},
	"a deletion returns what was deleted": func(t *testing.T, r testRegistry) {
		for _, status := range []image.Status{image.Deleted, image.PendingDelete} {
			m := dbtest.CreateImage(t, r, newCompleteImage())
			got := updateImage(t, r, m.ID, func(m *image.Image) { m.Status = status })
			if got.Status != status || got.DeletedAt == nil || !slices.Equal(got.Tags, m.Tags) || len(got.Locations) != 2 || got.Version != m.Version+1 {
				t.Errorf("got %#v", got)
			}
			_, err := r.Get(t.Context(), m.ID)
			checkKind(t, err, image.NotFound)
			_, err = r.Update(t.Context(), m.ID, func(*image.Image) error { return nil })
			checkKind(t, err, image.NotFound)
		}
	},
	// Each writer adds ten properties and increments a common counter.
	"concurrent updates lose no change": func(t *testing.T, r testRegistry) {
		m := dbtest.NewQueuedImage()
		m.Properties = map[string]string{"n": "0"}
		dbtest.CreateImage(t, r, m)
		var wg sync.WaitGroup
		for w := range 6 {
			wg.Go(func() {
				for i := range 10 {
					_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error {
						var n int
						if _, err := fmt.Sscan(m.Properties["n"], &n); err != nil && m.Properties["n"] != "" {
							return err
						}
						m.Properties["n"] = fmt.Sprint(n + 1)
						m.Properties[fmt.Sprintf("w%d-%d", w, i)] = "x"
						m.MinDisk++
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		got := dbtest.GetImage(t, r, m.ID)
		if got.Properties["n"] != "60" || len(got.Properties) != 61 || got.MinDisk != 60 || got.Version != 61 {
			t.Errorf("n %s, %d properties, min_disk %d, version %d", got.Properties["n"], len(got.Properties), got.MinDisk, got.Version)
		}
	},
	"text that the tables can't store is refused": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		for name, spoil := range map[string]func(*image.Image){
			"4-byte name":        func(m *image.Image) { m.Name = new("🚀") },
			"NUL in name":        func(m *image.Image) { m.Name = new("a\x00b") },
			"bad UTF-8":          func(m *image.Image) { m.Name = new("\xff") },
			"long name":          func(m *image.Image) { m.Name = new(strings.Repeat("x", 256)) },
			"4-byte property":    func(m *image.Image) { m.Properties = map[string]string{"a": "🚀"} },
			"4-byte key":         func(m *image.Image) { m.Properties = map[string]string{"🚀": "a"} },
			"long key":           func(m *image.Image) { m.Properties = map[string]string{strings.Repeat("k", 256): "a"} },
			"long value":         func(m *image.Image) { m.Properties = map[string]string{"a": strings.Repeat("v", 65536)} },
			"4-byte tag":         func(m *image.Image) { m.Tags = []string{"🚀"} },
			"4-byte location":    func(m *image.Image) { m.Locations = []image.Location{{URL: "http://🚀"}} },
			"min_disk too big":   func(m *image.Image) { m.MinDisk = 1 << 31 },
			"unknown visibility": func(m *image.Image) { m.Visibility = "secret" },
		} {
			bad := dbtest.NewQueuedImage()
			spoil(&bad)
			_, err := r.Create(t.Context(), bad)
			if image.KindOf(err) != image.Invalid {
				t.Errorf("create, %s: %v", name, err)
			}
			_, err = r.Update(t.Context(), m.ID, func(m *image.Image) error { spoil(m); return nil })
			if image.KindOf(err) != image.Invalid {
				t.Errorf("update, %s: %v", name, err)
			}
		}
		if d := cmp.Diff(m, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
		ok := dbtest.NewQueuedImage()
		ok.Name = new(strings.Repeat("☂", 255))
		dbtest.CreateImage(t, r, ok)
	},
	"a cancelled context ends each call": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := r.Get(ctx, m.ID)
		checkKind(t, err, image.Unavailable)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		_, err = r.Update(ctx, m.ID, func(m *image.Image) error { m.Name = nil; return nil })
		checkKind(t, err, image.Unavailable)
		_, err = r.List(ctx, registry.Query{Admin: true, Limit: 1})
		checkKind(t, err, image.Unavailable)
		if dbtest.GetImage(t, r, m.ID).Name == nil {
			t.Error("the update was stored although the context was cancelled")
		}
	},
	"an update can't change the id and the times": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		got := updateImage(t, r, m.ID, func(m *image.Image) {
			m.ID, m.CreatedAt, m.UpdatedAt, m.DeletedAt, m.Version = "other", time.Time{}, time.Time{}, new(time.Now()), 77
			m.Name = new("n")
		})
		if got.ID != m.ID || !got.CreatedAt.Equal(m.CreatedAt) || got.UpdatedAt.Before(m.UpdatedAt) || got.DeletedAt != nil || got.Version != m.Version+1 {
			t.Errorf("got %#v", got)
		}
	},
	"returned records are copies": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, newCompleteImage())
		got := dbtest.GetImage(t, r, m.ID)
		got.Properties["os"], got.Tags[0], got.Locations[0].Metadata["store"] = "spoilt", "spoilt", "spoilt"
		if d := cmp.Diff(m, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
	},
	"the registry answers": func(t *testing.T, r testRegistry) { testkit.Must(t, r.Ping(t.Context())) },
}

// newCompleteImage sets every field.
func newCompleteImage() image.Image {
	m := dbtest.NewQueuedImage()
	m.Status, m.Visibility = image.Active, image.Public
	m.Size, m.VirtualSize = new(int64(1)<<41), new(int64(1)<<42)
	m.Checksum, m.HashAlgo, m.HashValue = new(strings.Repeat("a", 32)), new("sha512"), new(strings.Repeat("b", 128))
	m.MinDisk, m.MinRAM, m.Protected, m.Hidden = 3, 2147483647, true, true
	m.Properties = map[string]string{"os": "Débian ☂ \\ ' \"", "empty": "", "long": strings.Repeat("x", 60000)}
	m.Tags = []string{"z", "a", "ö'"}
	m.Locations = []image.Location{
		{URL: "file:///a", Metadata: map[string]string{"store": "main", "q": "é\"\\"}, Status: "active"},
		{URL: "http://u:p@h/b", Metadata: map[string]string{}, Status: "active"},
	}
	return m
}

// assigned are the fields that the registry sets.
var assigned = cmp.Options{
	cmpopts.IgnoreFields(image.Image{}, "CreatedAt", "UpdatedAt", "Version"),
	cmpopts.IgnoreFields(image.Location{}, "ID"), cmpopts.EquateEmpty(),
}
