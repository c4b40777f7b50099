package operations

import (
	"context"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// cutAfterUpdate is the registry of a node that dies or loses its link after it has changed a record.
type cutAfterUpdate struct{ registry.Registry }

func (cutAfterUpdate) ReleaseObject(context.Context, string, string, string, secret.Text) (registry.Upload, error) {
	return registry.Upload{}, image.Errorf(image.Unavailable, "away")
}

func TestReaperDeletesCopyThatFailedNodeHasRemoved(t *testing.T) {
	fromStore := func(p *pair, m image.Image) error { return p.Deleter.DeleteFromStore(p.t.Context(), m, "heavy") }
	byPatch := func(p *pair, m image.Image) error {
		_, err := p.Locations.UpdateLocations(p.t.Context(), m.ID, nil, false, func(m *image.Image) error {
			m.Locations = m.Locations[1:]
			return nil
		})
		return err
	}
	for name, c := range map[string]struct {
		uploaded bool
		remove   func(*pair, image.Image) error
	}{
		"upload": {true, fromStore}, "data of a Glance": {false, fromStore}, "patch": {true, byPatch},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, func(s *settings) { s.Registry = cutAfterUpdate{s.Registry} })
			m := p.twice([]byte("data"), c.uploaded)
			testkit.Must(t, c.remove(p, m))
			if p.heavy.Len() != 1 {
				t.Fatal("the node has deleted the data itself")
			}
			if p.reap(); p.heavy.Len() != 0 || p.light.Len() != 1 {
				t.Errorf("the stores have %d and %d objects, want 0 and 1", p.heavy.Len(), p.light.Len())
			}
		})
	}
}

func TestOnlyRemovalByUserEndsUpload(t *testing.T) {
	for name, c := range map[string]struct {
		status image.Status
		change func(*image.Image)
	}{
		"another URL":       {image.Active, func(m *image.Image) { m.Locations[0].URL += "-moved" }},
		"refused by a hash": {image.Importing, func(m *image.Image) { m.Locations, m.Status = nil, image.Queued }},
		"held by a host":    {image.Active, func(m *image.Image) { m.Status = image.Deleted }},
	} {
		b := newBench(t, nil)
		m := b.filled([]byte("data"))
		testkit.Must(t, b.db().HoldImage(t.Context(), m.ID, "host", false))
		b.db().Exec("UPDATE images SET status = '" + string(c.status) + "'")
		_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { c.change(m); return nil })
		testkit.Must(t, err)
		if r := b.reap(); r.Seen != 0 || b.store.Len() != 1 {
			t.Errorf("%s: %+v, %d objects", name, r, b.store.Len())
		}
	}
}
