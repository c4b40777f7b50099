package origin

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// The answer allows the removal of the first location.
func TestOnlyCompleteObjectIsAnotherCopy(t *testing.T) {
	p := newPair(t, nil)
	for name, c := range map[string]struct {
		change         func(*image.Image)
		found, unknown bool
	}{
		"complete":      {change: func(*image.Image) {}, found: true},
		"short":         {change: func(m *image.Image) { p.light.Replace(m.ID, []byte("da")) }},
		"missing":       {change: func(*image.Image) { p.light.StatErr = backends.ErrNotFound }},
		"no answer":     {change: func(*image.Image) { p.light.StatErr = backends.ErrUnavailable }, unknown: true},
		"being deleted": {change: func(m *image.Image) { m.Locations[1].Status = "pending_delete" }},
		"same object":   {change: func(m *image.Image) { m.Locations[0].URL = m.Locations[1].URL }},
	} {
		p.light.StatErr = nil
		m := p.twice([]byte("data"), false)
		_, err := p.Resolver.ResolveLocation(t.Context(), m, m.Locations[1])
		testkit.Must(t, err)
		c.change(&m)
		if id, err := p.Resolver.FindOtherCopy(t.Context(), m, m.Locations[0]); (id != 0) != c.found || (err != nil) != c.unknown {
			t.Errorf("%s: location %d, %v", name, id, err)
		}
	}
}

func TestDamagedObjectIsNoOtherCopy(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice([]byte("data"), true)
	testkit.Must(t, p.reg.MarkCorrupt(t.Context(), m.Locations[0].ID))
	p.Resolver.Forget(m.Locations[0].ID)
	if id, err := p.Resolver.FindOtherCopy(t.Context(), m, m.Locations[1]); id != 0 || err != nil {
		t.Errorf("location %d, %v", id, err)
	}
}

// The peer takes the answer for proof that its own way to this location is at fault.
func TestPeerGetsOnlyTheLocationThatItNames(t *testing.T) {
	p := newPair(t, nil)
	p.SetPeers(struct{ Peers }{})
	m := p.twice([]byte("data"), true)
	r, err := p.Resolver.Resolve(t.Context(), m)
	testkit.Must(t, err)
	otherKey, removed := r.Object, r.Object
	otherKey.Key, removed.Ref = "p:other", objectRef(m.ID, 999)
	for _, o := range []chunk.Object{otherKey, removed} {
		if _, err := p.Reader.OpenForPeer(t.Context(), o, 0, 1); !errors.Is(err, chunk.ErrUnresolved) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
