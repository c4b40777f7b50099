package sqlstore

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var manifestTests = testGroup{
	"an unknown location has no data": func(t *testing.T, r testRegistry) {
		if _, ok, err := r.VerifiedContent(t.Context(), 1001); ok || err != nil {
			t.Error(ok, err)
		}
		if _, ok, err := r.LoadPin(t.Context(), 1001); ok || err != nil {
			t.Error(ok, err)
		}
		if node, err := r.Holder(t.Context(), 1001); node != "" || err != nil {
			t.Error(node, err)
		}
		if _, ok, err := r.ManifestSegment(t.Context(), "none", 0); ok || err != nil {
			t.Error(ok, err)
		}
	},
	"late hashes are stored if they fit": func(t *testing.T, r testRegistry) {
		a, b := createImageAt(t, r, nil, "file:///a"), createImageAt(t, r, nil, "file:///b")
		for _, m := range []image.Image{a, b} {
			_, err := r.SavePin(t.Context(), registry.Pin{LocationID: m.Locations[0].ID, Size: 7, Validator: "v"})
			testkit.Must(t, err)
		}
		result := func(m image.Image, change func(*registry.HashedData)) registry.HashedData {
			h := registry.HashedData{
				ImageID: m.ID, Validator: "v", Segments: [][]byte{{1}}, Update: func(*image.Image) error { return nil },
				Content: registry.VerifiedContent{LocationID: m.Locations[0].ID, Algo: "sha256", Hash: "h", Size: 7, Key: "late"},
			}
			if change != nil {
				change(&h)
			}
			return h
		}
		gone := createImageAt(t, r, nil, "file:///gone")
		deleteImage(t, r, gone.ID)
		errUpdate := errors.New("the record has changed")
		refused, err := r.SaveHashes(t.Context(), []registry.HashedData{
			result(a, func(h *registry.HashedData) { h.Validator = "w" }),
			result(a, func(h *registry.HashedData) { h.Content.Size = 8 }),
			result(a, func(h *registry.HashedData) { h.ImageID = b.ID }),
			result(a, func(h *registry.HashedData) { h.Content.LocationID = 1006 }),
			result(a, func(h *registry.HashedData) { h.Update = func(*image.Image) error { return errUpdate } }),
			result(gone, nil),
			result(a, func(h *registry.HashedData) { h.Content.Key = strings.Repeat("k", 300) }),
		})
		testkit.Must(t, err)
		for i, err := range refused {
			if err == nil || i == 4 && !errors.Is(err, errUpdate) || i == 5 && image.KindOf(err) != image.NotFound {
				t.Errorf("result %d: %v", i, err)
			}
		}
		if _, ok, err := r.VerifiedContent(t.Context(), a.Locations[0].ID); ok || err != nil || len(refused) != 7 {
			t.Errorf("a refused result was stored: %v %v", ok, err)
		}

		for range 2 { // a repetition is harmless
			refused, err = r.SaveHashes(t.Context(), []registry.HashedData{
				result(a, func(h *registry.HashedData) {
					h.Update = func(m *image.Image) error { m.Checksum = new("sum"); return nil }
				}),
				result(b, func(h *registry.HashedData) { h.Corrupt = true }),
			})
			testkit.Must(t, errors.Join(append(refused, err)...))
		}
		if c, ok, err := r.VerifiedContent(t.Context(), a.Locations[0].ID); err != nil || !ok || c.Hash != "h" || c.Size != 7 {
			t.Error(c, ok, err)
		}
		if m := dbtest.GetImage(t, r, a.ID); m.Checksum == nil || *m.Checksum != "sum" || m.Version != a.Version+1 {
			t.Errorf("got %v", m)
		}
		p, _, err := r.LoadPin(t.Context(), b.Locations[0].ID)
		if _, ok, cerr := r.VerifiedContent(t.Context(), b.Locations[0].ID); err != nil || cerr != nil || ok || !p.Corrupt {
			t.Error(p, ok, err, cerr)
		}
		// A location that Update removes gets no hash.
		refused, err = r.SaveHashes(t.Context(), []registry.HashedData{result(b, func(h *registry.HashedData) {
			h.Update = func(m *image.Image) error { m.Locations = nil; return nil }
		})})
		testkit.Must(t, errors.Join(append(refused, err)...))
		if _, ok, err := r.VerifiedContent(t.Context(), b.Locations[0].ID); ok || err != nil || len(dbtest.GetImage(t, r, b.ID).Locations) != 0 {
			t.Error(ok, err)
		}
	},
	"a hash and its manifest are stored": func(t *testing.T, r testRegistry) {
		c := registry.VerifiedContent{LocationID: 1002, Algo: "sha256", Hash: "h", Size: 7, Key: "k"}
		big := bytes.Repeat([]byte{0, '\'', '\\', 255}, 17000)                  // about a full segment
		testkit.Must(t, r.SaveContent(t.Context(), c, [][]byte{{1, 2, 3}, {}})) // the second call must replace it
		testkit.Must(t, r.SaveContent(t.Context(), c, [][]byte{big, {}}))
		got, ok, err := r.VerifiedContent(t.Context(), 1002)
		if err != nil || !ok || got != c {
			t.Error(got, ok, err)
		}
		for i, want := range [][]byte{big, {}} {
			b, ok, err := r.ManifestSegment(t.Context(), "k", i)
			if err != nil || !ok || !bytes.Equal(b, want) {
				t.Errorf("segment %d: %d bytes %v %v", i, len(b), ok, err)
			}
		}
		if _, ok, err := r.ManifestSegment(t.Context(), "k", 2); ok || err != nil {
			t.Error(ok, err)
		}
		if _, ok, err := r.ManifestSegment(t.Context(), "K", 0); ok || err != nil {
			t.Error("keys are not case-sensitive", ok, err)
		}
		c.Key, c.Size = "k2", 8
		testkit.Must(t, r.SaveContent(t.Context(), c, nil))
		if got, _, err := r.VerifiedContent(t.Context(), 1002); err != nil || got != c {
			t.Error(got, err)
		}
	},
	"the first pin of a location is kept": func(t *testing.T, r testRegistry) {
		first := registry.Pin{LocationID: 1003, Size: 1, Validator: "\"e1\""}
		got, err := r.SavePin(t.Context(), first)
		if err != nil || got != first {
			t.Error(got, err)
		}
		got, err = r.SavePin(t.Context(), registry.Pin{LocationID: 1003, Size: 2, Validator: "e2"})
		if err != nil || got != first {
			t.Error(got, err)
		}
	},
	"concurrent pins have one result": func(t *testing.T, r testRegistry) {
		var wg sync.WaitGroup
		var all [6]registry.Pin
		for i := range all {
			wg.Go(func() {
				var err error
				if all[i], err = r.SavePin(t.Context(), registry.Pin{LocationID: 1004, Size: int64(i)}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		for _, p := range all {
			if p != all[0] {
				t.Errorf("got %v and %v", p, all[0])
			}
		}
	},
	"a location can be marked as corrupt": func(t *testing.T, r testRegistry) {
		checkKind(t, r.MarkCorrupt(t.Context(), 1005), image.NotFound)
		_, err := r.SavePin(t.Context(), registry.Pin{LocationID: 1005, Size: 1})
		testkit.Must(t, err)
		testkit.Must(t, r.MarkCorrupt(t.Context(), 1005))
		testkit.Must(t, r.MarkCorrupt(t.Context(), 1005))
		p, ok, err := r.LoadPin(t.Context(), 1005)
		if err != nil || !ok || !p.Corrupt || p.Size != 1 {
			t.Error(p, ok, err)
		}
		for _, want := range []registry.Pin{{LocationID: 1005, Size: 2, Validator: "restored"}, {LocationID: 1006, Size: 3, Corrupt: true}} {
			testkit.Must(t, r.ReplacePin(t.Context(), want))
			if p, ok, err := r.LoadPin(t.Context(), want.LocationID); err != nil || !ok || p != want {
				t.Errorf("got %v %v %v, want %v", p, ok, err, want)
			}
		}
	},
	"the first value of a setting is kept": func(t *testing.T, r testRegistry) {
		for _, value := range []string{"one", "two"} {
			got, err := r.InitSetting(t.Context(), "s", value)
			if err != nil || got != "one" {
				t.Error(got, err)
			}
		}
	},
	"concurrent settings have one result": func(t *testing.T, r testRegistry) {
		var wg sync.WaitGroup
		var all [6]string
		for i := range all {
			wg.Go(func() {
				var err error
				if all[i], err = r.InitSetting(t.Context(), "rush", strings.Repeat("x", i+1)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		for _, s := range all {
			if s != all[0] {
				t.Errorf("got %q and %q", s, all[0])
			}
		}
	},
	"names of settings are case-sensitive": func(t *testing.T, r testRegistry) {
		for _, name := range []string{"case", "CASE"} {
			got, err := r.InitSetting(t.Context(), name, name)
			if err != nil || got != name {
				t.Error(got, err)
			}
		}
	},
	"an invalid setting is refused": func(t *testing.T, r testRegistry) {
		_, err := r.InitSetting(t.Context(), "bad", "🚀")
		if image.KindOf(err) != image.Invalid {
			t.Error(err)
		}
	},
}
