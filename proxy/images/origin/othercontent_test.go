package origin

import (
	"errors"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// The locations of an image without a hash can have different data. One download must not mix them.
func TestCopyWithOtherContentKeyIsRefused(t *testing.T) {
	for data, want := range map[string]error{"data": nil, "else": chunk.ErrChanged} {
		p := newPair(t, func(c *settings) { c.Share = "off" })
		m := origintest.AddGlanceImage(t, p.reg, p.heavy.Store, []byte("data"), func(m *image.Image) {
			m.Locations = []image.Location{origintest.Location("heavy", m.ID)}
			m.Checksum, m.HashAlgo, m.HashValue = nil, nil, nil
		})
		m = origintest.AddLocation(t, p.reg, m, "light", p.light.Store, []byte(data))
		second := m
		second.Locations = m.Locations[1:]
		p.hash(second, []byte(data))
		p.hash(m, []byte("data"))

		first, err := p.Resolver.Resolve(t.Context(), m)
		testkit.Must(t, err)
		copies, err := p.Reader.OtherCopies(t.Context(), first.Object)
		if err != nil || len(copies) != 1 {
			t.Fatalf("%q: the copies are %+v: %v", data, copies, err)
		}
		if _, err := copies[0].Resolve(t.Context()); !errors.Is(err, want) {
			t.Errorf("the copy with %q: got %v, want %v", data, err, want)
		}
	}
}
