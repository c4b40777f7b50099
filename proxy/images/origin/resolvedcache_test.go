package origin

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// The registry gives the id of a location to another one of the same image.
func TestLocationWithReusedIDIsResolvedAgain(t *testing.T) {
	b := newBench(t, nil)
	m := b.foreign([]byte("one"), nil)
	if _, err := b.Resolver.ResolveLocation(t.Context(), m, m.Locations[0]); err != nil {
		t.Fatal(err)
	}
	b.store.Replace("other", []byte("two"))
	m, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations[0].URL = "mem://m/other"; return nil })
	testkit.Must(t, err)
	r, err := b.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
	if err != nil || r.Locator.Reveal() != "mem://m/other" {
		t.Errorf("the former object is read: %v", err)
	}
}
