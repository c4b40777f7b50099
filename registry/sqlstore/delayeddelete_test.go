package sqlstore

import (
	"maps"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var delayedDeleteTests = testGroup{
	"a restored image is complete": func(t *testing.T, r testRegistry) {
		before := deleteLater(t, r)
		_, err := r.Get(t.Context(), before.ID)
		checkKind(t, err, image.NotFound)
		_, err = r.RestoreImage(t.Context(), before.ID)
		testkit.Must(t, err)
		m := dbtest.GetImage(t, r, before.ID)
		if m.Status != image.Active || m.Properties["kept"] != "x" || !slices.Equal(m.Tags, before.Tags) || len(m.Locations) != 1 || m.Locations[0].URL != before.Locations[0].URL || m.Locations[0].Status != "active" {
			t.Errorf("got %+v, before %+v", m, before)
		}
		if _, err := r.Member(t.Context(), m.ID, "friend"); err != nil {
			t.Error(err)
		}
	},
	"a restored image has its former status": func(t *testing.T, r testRegistry) {
		id := deleteLater(t, r).ID
		_, err := r.RestoreImage(t.Context(), id)
		testkit.Must(t, err)
		for _, isHidden := range []bool{false, true} {
			for _, status := range []image.Status{image.Deactivated, image.Deactivated, image.Active} {
				before := updateImage(t, r, id, func(m *image.Image) { m.Status, m.Hidden = status, isHidden })
				updateImage(t, r, id, func(m *image.Image) { m.Status = image.PendingDelete })
				m, err := r.RestoreImage(t.Context(), id)
				testkit.Must(t, err)
				if m.Status != status || m.Hidden != isHidden || !maps.Equal(m.Properties, before.Properties) {
					t.Errorf("got %+v; before %+v", m, before)
				}
			}
		}
	},
	"an image is finally deleted once": func(t *testing.T, r testRegistry) {
		m := deleteLater(t, r)
		if ids, err := r.PendingDeletes(t.Context(), time.Hour, 10); err != nil || slices.Contains(ids, m.ID) {
			t.Errorf("deleted a moment ago, and due after an hour: %v %v", ids, err)
		}
		if ids, err := r.PendingDeletes(t.Context(), 0, 100); err != nil || !slices.Contains(ids, m.ID) {
			t.Errorf("due now: %v %v", ids, err)
		}
		_, err := r.FinishDelete(t.Context(), m.ID, time.Hour)
		checkKind(t, err, image.NotFound)
		gone, err := r.FinishDelete(t.Context(), m.ID, 0)
		if err != nil || gone.Status != image.Deleted || len(gone.Locations) != 1 || gone.Locations[0].URL != m.Locations[0].URL {
			t.Errorf("got %+v, %v", gone, err)
		}
		if used, err := r.IsReferenced(t.Context(), m.Locations[0]); err != nil || used {
			t.Errorf("the data is still referenced: %v %v", used, err)
		}
		_, err = r.FinishDelete(t.Context(), m.ID, 0)
		checkKind(t, err, image.NotFound)
		_, err = r.RestoreImage(t.Context(), m.ID)
		checkKind(t, err, image.NotFound)
	},
	"only images in this status can change": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		for _, id := range []string{m.ID, "unknown"} {
			_, err := r.FinishDelete(t.Context(), id, 0)
			checkKind(t, err, image.NotFound)
			_, err = r.RestoreImage(t.Context(), id)
			checkKind(t, err, image.NotFound)
		}
		if dbtest.GetImage(t, r, m.ID).Status != image.Queued {
			t.Error("the image has changed")
		}
	},
}

// deleteLater makes an image with data, and deletes it with a delay.
func deleteLater(t *testing.T, r registry.Registry) (before image.Image) {
	t.Helper()
	m := activate(t, r, beginProjectUpload(t, r, "p"), 5)
	before = updateImage(t, r, m.ID, func(m *image.Image) {
		m.Properties, m.Tags = map[string]string{"kept": "x", "removed": "y"}, []string{"t"}
	})
	_, err := r.AddMember(t.Context(), m.ID, "friend", 10)
	testkit.Must(t, err)
	if gone := updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.PendingDelete }); len(gone.Locations) != 1 {
		t.Fatalf("the deleted image has %d locations", len(gone.Locations))
	}
	return before
}
