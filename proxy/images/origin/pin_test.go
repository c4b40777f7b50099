package origin

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestWrongSizeIsNotPinned(t *testing.T) {
	for _, hasCoordinator := range []bool{false, true} {
		b, data := newBench(t, nil), backendtest.MakeData(200)
		if hasCoordinator {
			b.Resolver.cfg.StatByCoordinator = func(ctx context.Context, o chunk.Object) (chunk.Object, bool, error) {
				o, err := b.Resolver.Stat(ctx, o)
				return o, true, err
			}
		}
		m := b.foreign(data, nil)
		b.store.Replace(m.ID, data[:100])
		if _, err := b.read(m); !errors.Is(err, ErrBadData) {
			t.Errorf("the short object: %v", err)
		}
		if p, ok, err := b.reg.LoadPin(t.Context(), m.Locations[0].ID); ok || err != nil {
			t.Errorf("the registry has the pin %+v, %v", p, err)
		}
		b.store.Replace(m.ID, data)
		if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
			t.Errorf("the complete object: %d bytes, %v", len(got), err)
		}
	}
}

func TestWrongPinIsCorrected(t *testing.T) {
	data, size := backendtest.MakeData(200), new(int64(200))
	for name, c := range map[string]struct {
		recorded *int64
		pin      registry.Pin // without a validator, it gets that of the object
		served   bool
	}{
		"too short":                {size, registry.Pin{Size: 100, Validator: "late"}, true},
		"audited while too short":  {size, registry.Pin{Size: 100, Validator: "late", Corrupt: true}, true},
		"empty, no recorded size":  {nil, registry.Pin{Validator: "late"}, true},
		"audited when complete":    {size, registry.Pin{Size: 100, Corrupt: true}, false},
		"still too short":          {new(int64(300)), registry.Pin{Size: 100, Validator: "late"}, false},
		"replaced":                 {size, registry.Pin{Size: 200, Validator: "first"}, false},
		"longer, no recorded size": {nil, registry.Pin{Size: 100, Validator: "first"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, nil)
			m := b.foreign(data, func(m *image.Image) { m.Size = c.recorded })
			info, err := b.store.Stat(t.Context(), locator(m.ID))
			testkit.Must(t, err)
			want := c.pin
			if want.LocationID = m.Locations[0].ID; want.Validator == "" {
				want.Validator = info.Validator
			}
			testkit.Must(t, b.reg.ReplacePin(t.Context(), want))
			if got, err := b.read(m); (err == nil) != c.served || bytes.Equal(got, data) != c.served {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			if c.served {
				want.Size, want.Validator, want.Corrupt = info.Size, info.Validator, false
			}
			if got, _, err := b.reg.LoadPin(t.Context(), want.LocationID); got != want {
				t.Errorf("the pin is %+v, want %+v; %v", got, want, err)
			}
		})
	}
}
