package operations

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// pair is a service on two stores. It prefers the heavy one, which takes uploads.
type pair struct {
	*bench
	heavy, light *origintest.FlakyStore
}

func newPair(t *testing.T, change func(*settings)) *pair {
	p := &pair{heavy: &origintest.FlakyStore{Store: mem.New("heavy")}, light: &origintest.FlakyStore{Store: mem.New("light")}}
	heavy := func(at backends.Locator) bool { return strings.HasPrefix(at.Reveal(), "mem://heavy/") }
	p.bench = newBench(t, func(c *settings) {
		c.Stores = []origin.Store{
			{ID: "light", Type: "mem", Schemes: []string{"mem"}, Backend: p.light},
			{ID: "heavy", Type: "mem", Schemes: []string{"mem"}, Owns: heavy, Weight: 10, Backend: p.heavy},
		}
		c.DefaultStore = "heavy"
		if change != nil {
			change(c)
		}
	})
	return p
}

// twice creates an image with data in both stores, either by an upload with a manifest or in
// the same way as Glance.
func (p *pair) twice(data []byte, uploaded bool) image.Image {
	p.t.Helper()
	if uploaded {
		m, err := p.upload(p.queued(nil), bytes.NewReader(data), -1)
		testkit.Must(p.t, err)
		return origintest.AddLocation(p.t, p.reg, m, "light", p.light.Store, data)
	}
	m := origintest.AddGlanceImage(p.t, p.reg, p.heavy.Store, data, func(m *image.Image) {
		m.Locations = []image.Location{origintest.Location("heavy", m.ID)}
	})
	return origintest.AddLocation(p.t, p.reg, m, "light", p.light.Store, data)
}

// Before the first byte, any location can be used.
func TestUnreadableLocationIsSkipped(t *testing.T) {
	data := backendtest.MakeData(1000)
	for name, fault := range map[string]func(p *pair, m *image.Image){
		"away":        func(p *pair, _ *image.Image) { p.heavy.OpenErr = backends.ErrUnavailable },
		"away before": func(p *pair, _ *image.Image) { p.heavy.StatErr = backends.ErrUnavailable },
		"changed":     func(p *pair, m *image.Image) { p.heavy.Replace(m.ID, backendtest.MakeData(999)); p.heavy.Faults++ },
		"gone":        func(p *pair, m *image.Image) { _ = p.heavy.Store.Delete(t.Context(), p.url(*m)); p.heavy.Faults++ },
		"no such store": func(p *pair, m *image.Image) {
			m.Locations[0] = image.LocationIn("unknown", "mem://unknown/x")
			p.heavy.Faults++
		},
		"pending delete": func(p *pair, m *image.Image) { m.Locations[0].Status = "pending_delete"; p.heavy.Faults++ },
		"foreign URL":    func(p *pair, m *image.Image) { m.Locations[0].URL = "mem://elsewhere/x"; p.heavy.Faults++ },
	} {
		for _, pinned := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, pinned %v", name, pinned), func(t *testing.T) {
				p := newPair(t, nil)
				m := p.twice(data, false)
				if pinned {
					if _, err := p.read(m); err != nil {
						t.Fatal(err)
					}
				}
				m, err := p.reg.Update(t.Context(), m.ID, func(m *image.Image) error { fault(p, m); return nil })
				testkit.Must(t, err)
				if name == "away before" && pinned {
					return // a location with a known version is opened without a request for its size
				}
				p.origin.Resolver.Forget(m.Locations[0].ID)
				p.light.BytesRead = 0
				if got, err := p.read(m); err != nil || !bytes.Equal(got, data) || p.light.BytesRead != 1000 {
					t.Errorf("read %d bytes, %d from the light store, %v", len(got), p.light.BytesRead, err)
				}
				if p.heavy.Faults == 0 && !pinned {
					t.Error("no fault fired")
				}
			})
		}
	}
}

func (p *pair) url(m image.Image) backends.Locator {
	return backends.NewLocator(m.Locations[0].URL.Reveal())
}

// An image with lost data does not look like an image without data.
func TestImageWithoutReadableLocationIsUnavailable(t *testing.T) {
	for name, c := range map[string]struct {
		heavy, light error
	}{
		"both gone":          {backends.ErrNotFound, backends.ErrNotFound},
		"one gone, one away": {backends.ErrNotFound, backends.ErrUnavailable},
		"one away, one gone": {backends.ErrUnavailable, backends.ErrNotFound},
	} {
		for _, manifest := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, manifest %v", name, manifest), func(t *testing.T) {
				p := newPair(t, nil)
				m := p.twice(backendtest.MakeData(100), manifest)
				if _, err := p.read(m); err != nil {
					t.Fatal(err)
				}
				p.heavy.OpenErr, p.light.OpenErr = c.heavy, c.light
				p.light.StatErr = c.light
				_, err := p.read(m)
				if errors.Is(err, origin.ErrNoData) || image.KindOf(err) != image.Unavailable || !strings.Contains(err.Error(), m.ID) {
					t.Errorf("got %v", err)
				}
				if p.heavy.Faults == 0 || p.light.Faults == 0 {
					t.Errorf("faults: %d, %d", p.heavy.Faults, p.light.Faults)
				}
			})
		}
	}
}

// The current location may be removed while it is read.
func TestDownloadContinuesAfterLocationIsDeleted(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := newPair(t, nil)
	m := p.twice(data, true)
	d, err := p.Downloader.Data(t.Context(), m)
	testkit.Must(t, err)
	// The copy is known to be the same only once it was hashed.
	light := m.Locations[1]
	deleteHeavy := func() {
		testkit.Must(t, p.Deleter.DeleteFromStore(t.Context(), m, "heavy"))
	}
	c, _, err := p.reg.VerifiedContent(t.Context(), m.Locations[0].ID)
	testkit.Must(t, err)
	deleteHeavy()
	p.origin.Resolver.Forget(light.ID)
	if s, err := p.origin.Reader.OpenRange(t.Context(), d.copies.Object, 0, -1); err == nil {
		s.Close()
		t.Error("data that was never hashed is returned for a content key")
	}
	c.LocationID = light.ID
	testkit.Must(t, p.reg.SaveContent(t.Context(), c, nil))
	p.origin.Resolver.Forget(light.ID)
	b, err := d.Open(t.Context(), 0, 1000)
	testkit.Must(t, err)
	var out bytes.Buffer
	if _, err := b.WriteTo(&out); err != nil || !bytes.Equal(out.Bytes(), data) {
		t.Errorf("%d bytes, %v", out.Len(), err)
	}
}

func TestPreferredStoresAreReadFirst(t *testing.T) {
	data := backendtest.MakeData(100)
	for name, c := range map[string]struct {
		prefer []string
		light  int64
	}{"none": {nil, 0}, "the light one": {[]string{"light"}, 100}, "both": {[]string{"light", "heavy"}, 100}, "the heavy one": {[]string{"heavy"}, 0}, "another": {[]string{"unknown"}, 0}} {
		for _, manifest := range []bool{false, true} {
			p := newPair(t, nil)
			m := p.twice(data, manifest)
			d, err := p.Downloader.Data(t.Context(), m, c.prefer...)
			testkit.Must(t, err)
			if b, err := d.Open(t.Context(), 0, 100); err != nil {
				t.Error(err)
			} else {
				b.Close()
			}
			if p.light.BytesRead != c.light || p.heavy.BytesRead != 100-c.light {
				t.Errorf("%s: read %d bytes from the light store", name, p.light.BytesRead)
			}
		}
	}
	p := newPair(t, nil)
	m := p.twice(data, false)
	p.light.StatErr = backends.ErrUnavailable
	if d, err := p.Downloader.Data(t.Context(), m, "light"); err != nil || d.copies.Store.ID != "heavy" ||
		p.light.Faults == 0 {
		t.Errorf("the preferred store is unavailable: %v", err)
	}
}

// Locations that an old Glance or one in single-store mode has written contain no store id.
func TestLocationsWithoutStore(t *testing.T) {
	for _, single := range []bool{false, true} {
		p := newPair(t, func(c *settings) { c.SingleStore = single; c.DefaultStore = "light" })
		m := p.twice([]byte("old"), false)
		m, err := p.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
			m.Locations = m.Locations[:1]
			m.Locations[0].Metadata = nil
			return nil
		})
		testkit.Must(t, err)
		if got, err := p.read(m); err != nil || string(got) != "old" {
			t.Errorf("%q %v", got, err)
		}
		want := "heavy"
		if single {
			want = ""
		}
		if got := p.stores.ForCallers(m).Locations[0].Metadata["store"]; got != want {
			t.Errorf("single store %v: shown as %q", single, got)
		}
		if after, err := p.reg.Get(t.Context(), m.ID); err != nil || len(m.Locations[0].Metadata) != 0 || len(after.Locations[0].Metadata) != 0 || after.Version != m.Version {
			t.Errorf("a read changed the record: %v %v", after.Locations, err)
		}
		up, err := p.upload(p.queued(nil), strings.NewReader("x"), -1)
		if err != nil || (up.Locations[0].Metadata["store"] == "") != single {
			t.Errorf("single store %v: metadata %v, %v", single, up.Locations[0].Metadata, err)
		}
	}
}

func TestStoreWithHighestWeightIsReadFirst(t *testing.T) {
	other := mem.New("o")
	b := newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "heavy", Type: "mem", Weight: 10, Backend: other})
	})
	m := b.foreign([]byte("light"), func(m *image.Image) {
		m.Locations = append(m.Locations, image.Location{URL: "mem://o/x", Metadata: map[string]string{"store": "heavy"}, Status: "active"})
	})
	if got, err := b.read(m); err != nil || string(got) != "light" {
		t.Errorf("the heavy store has no data: %q %v", got, err)
	}
	other.Replace("x", []byte("heavy"))
	if got, err := b.read(m); err != nil || string(got) != "heavy" {
		t.Errorf("%q %v", got, err)
	}
}

func TestShareSettingSelectsCommonKeys(t *testing.T) {
	for share, c := range map[string]struct{ same, other bool }{"verified": {true, true}, "project": {true, false}, "off": {false, false}} {
		t.Run(share, func(t *testing.T) {
			b := newBench(t, func(c *settings) { c.Share = share })
			key := func(owner string) chunk.Key {
				m, err := b.upload(b.queued(func(m *image.Image) { m.Owner = &owner }), strings.NewReader("same"), -1)
				testkit.Must(t, err)
				d, err := b.Downloader.Data(t.Context(), m)
				testkit.Must(t, err)
				if seg, err := b.origin.Resolver.Segment(t.Context(), d.copies.Object.Key, 0, 1); err != nil ||
					seg == nil {
					t.Errorf("no manifest under %s: %v", d.copies.Object.Key, err)
				}
				return d.copies.Object.Key
			}
			first, again, other := key("p"), key("p"), key("q")
			if (first == again) != c.same || (first == other) != c.other {
				t.Errorf("%s\n%s\n%s", first, again, other)
			}
		})
	}
}
