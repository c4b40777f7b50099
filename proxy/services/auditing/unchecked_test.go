package auditing

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
)

func TestUncheckedImagesAreHashedBeforeTheyAreDue(t *testing.T) {
	b := newBench(t, func(s *settings) { s.Period = 30 * 24 * time.Hour })
	origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data) // one copy proves both
	origintest.AddGlanceImage(t, b.reg, b.main, data, nil)                  // nothing to compare with
	damaged, inUse := b.add(data), b.add(data)
	b.main.Damage(damaged.ID, flip(data, 100))
	testkit.Must(t, b.reg.HoldImage(t.Context(), damaged.ID, registry.HoldName("hv1", "nova"), false))
	r, err := b.source.Resolver.ResolveLocation(t.Context(), inUse, inUse.Locations[0])
	testkit.Must(t, err)
	b.config.Hashing.ChunkFetched(r.Object, 0)
	expectUnchecked := func(want int) {
		t.Helper()
		if n, err := b.reg.CountUnchecked(t.Context()); n != want || err != nil {
			t.Errorf("%d unchecked images, want %d: %v", n, want, err)
		}
	}
	b.run(0, 0)
	expectUnchecked(3)

	b.HashUnchecked()
	b.run(1, 1)
	expectUnchecked(1) // the download hashes it
	b.run(0, 0)
	got := b.DamagedImages()
	if len(got) != 1 || got[0].ImageID != damaged.ID || !slices.Equal(got[0].Hosts, []string{"hv1"}) {
		t.Errorf("damaged: %v", got)
	}
	if b.config.Hashing.Rejected(damaged.ID).IsZero() {
		t.Error("downloads of the damaged image may continue")
	}
}
