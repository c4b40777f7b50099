package origin

import (
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyProvenCopiesOfOtherZonesReplaceSource(t *testing.T) {
	for _, c := range []struct {
		zone, absent, first string
		hashed              bool
		want                string
	}{
		{"other", "", "heavy", true, "light"},
		{"other", "", "light", true, "heavy"},
		{"other", "", "heavy", false, ""},
		{"other", "site", "heavy", true, ""},
		{"site", "", "heavy", true, ""},
	} {
		p := newSites(t, c.zone, c.absent)
		first, err := p.Resolve(t.Context(), p.twice([]byte("data"), c.hashed), c.first)
		testkit.Must(t, err)
		copies, err := p.OtherCopies(t.Context(), first.Object)
		testkit.Must(t, err)
		got := ""
		for _, other := range copies {
			if o, err := other.Resolve(t.Context()); err == nil {
				got += o.OriginStore
			}
			if other.IsLighter != (other.Store == "light") {
				t.Errorf("%+v: %+v", c, other)
			}
		}
		if got != c.want {
			t.Errorf("%+v: the node may read %q", c, got)
		}
	}
}
