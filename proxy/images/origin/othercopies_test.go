package origin

import (
	"context"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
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
		first, err := p.Resolver.Resolve(t.Context(), p.twice([]byte("data"), c.hashed), c.first)
		testkit.Must(t, err)
		copies, err := p.Reader.OtherCopies(t.Context(), first.Object)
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

type absentImages struct{}

func (absentImages) Get(context.Context, string) (image.Image, error) {
	return image.Image{}, image.Errorf(image.Unavailable, "no answer")
}

func TestOtherCopyIsFoundWithoutDatabase(t *testing.T) {
	for _, share := range []string{"verified", "off"} {
		p := newPair(t, func(c *settings) { c.Share = share })
		first, err := p.Resolver.Resolve(t.Context(), p.twice([]byte("data"), true))
		testkit.Must(t, err)
		images := p.Resolver.cfg.Images
		p.Resolver.cfg.Images = absentImages{}
		copies, err := p.Reader.OtherCopies(t.Context(), first.Object)
		if testkit.Must(t, err); share == "off" { // each location has its own key
			p.Resolver.cfg.Images = images
		}
		other, err := copies[0].Resolve(t.Context())
		testkit.Must(t, err)
		p.Resolver.cfg.Images = images
		if data, err := p.stream(other, 0, -1); string(data) != "data" || p.heavy.Opens > 0 {
			t.Errorf("%s: %q, %v after %d reads of the first store", share, data, err, p.heavy.Opens)
		}
	}
}
