package operations

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

func TestDeleteFromStore(t *testing.T) {
	data := backendtest.MakeData(1000)
	p := newPair(t, nil)
	m := p.twice(data, true)
	testkit.Must(t, p.Deleter.DeleteFromStore(t.Context(), m, "heavy"))
	if p.heavy.Len() != 0 || p.light.Len() != 1 {
		t.Errorf("%d objects in the heavy store, %d in the light one", p.heavy.Len(), p.light.Len())
	}
	left := p.record(m.ID)
	if len(left.Locations) != 1 || left.Locations[0].ID != m.Locations[1].ID {
		t.Errorf("remaining locations: %v", left.Locations)
	}
	if got, err := p.read(left); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if err := p.Deleter.DeleteFromStore(t.Context(), left, "light"); image.KindOf(err) != image.Forbidden || p.light.Len() != 1 {
		t.Errorf("the last copy: %v", err)
	}
}

func TestRefusedDeleteFromStoreChangesNothing(t *testing.T) {
	data := backendtest.MakeData(1000)
	for name, c := range map[string]struct {
		store  string
		want   image.Kind
		change func(p *pair, m *image.Image)
	}{
		"unknown store": {"unknown", image.Conflict, nil},
		"deactivated":   {"heavy", image.Conflict, func(_ *pair, m *image.Image) { m.Status = image.Deactivated }},
		"no copy there": {"heavy", image.NotFound, func(_ *pair, m *image.Image) {
			m.Locations[0] = image.LocationIn("unknown", "mem://unknown/x")
		}},
		"the other copy is missing": {"heavy", image.Forbidden, func(p *pair, m *image.Image) {
			_ = p.light.Store.Delete(t.Context(), backends.NewLocator("mem://light/"+m.ID))
		}},
		"the only copy is in an unavailable store": {"heavy", image.Forbidden, func(p *pair, m *image.Image) {
			_ = p.light.Store.Delete(t.Context(), backends.NewLocator("mem://light/"+m.ID))
			p.heavy.StatErr = backends.ErrUnavailable
		}},
		"the other copy is too short":           {"heavy", image.Forbidden, func(p *pair, m *image.Image) { p.light.Replace(m.ID, data[1:]) }},
		"the other store is unavailable":        {"heavy", image.Unavailable, func(p *pair, _ *image.Image) { p.light.StatErr = backends.ErrUnavailable }},
		"both have the same URL":                {"heavy", image.Forbidden, func(_ *pair, m *image.Image) { m.Locations[1].URL = m.Locations[0].URL }},
		"the store is unavailable":              {"heavy", image.Unavailable, func(p *pair, _ *image.Image) { p.heavy.StatErr = backends.ErrUnavailable }},
		"the data is in use":                    {"heavy", image.Conflict, func(p *pair, _ *image.Image) { p.heavy.DeleteErr = backends.ErrInUse }},
		"only one location, in the other store": {"light", image.Forbidden, func(_ *pair, m *image.Image) { m.Locations = m.Locations[:1] }},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(data, true)
			m, err := p.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
				if c.change != nil {
					c.change(p, m)
				}
				return nil
			})
			testkit.Must(t, err)
			if err := p.Deleter.DeleteFromStore(t.Context(), m, c.store); image.KindOf(err) != c.want || err == nil {
				t.Errorf("got %v", err)
			}
			if after := p.record(m.ID); len(after.Locations) != len(m.Locations) || p.heavy.Len() != 1 {
				t.Errorf("remaining: %v and %d objects", after.Locations, p.heavy.Len())
			}
		})
	}
}

// If data is in use, its location is restored with the stored information about it.
func TestDataInUseKeepsItsCacheKey(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice(backendtest.MakeData(1000), true)
	before, err := p.Downloader.Data(t.Context(), m)
	testkit.Must(t, err)
	p.heavy.DeleteErr = backends.ErrInUse
	if err := p.Deleter.DeleteFromStore(t.Context(), m, "heavy"); image.KindOf(err) != image.Conflict || !errors.Is(err, backends.ErrInUse) || p.heavy.Faults != 1 {
		t.Fatal(err)
	}
	after, err := p.Downloader.Data(t.Context(), p.record(m.ID))
	if err != nil || after.copies.Object.Key != before.copies.Object.Key || after.copies.Object.Validator != before.copies.Object.Validator || after.copies.Store.ID != "heavy" {
		t.Errorf("%+v, before %+v, %v", after.copies.Object, before.copies.Object, err)
	}
}

// The data stays if another image uses it, if the store is read-only, or if the store
// refuses to remove it now.
func TestLocationIsDeletedEvenIfDataStays(t *testing.T) {
	data := backendtest.MakeData(100)
	for name, change := range map[string]func(p *pair, m image.Image){
		"another image uses the data": func(p *pair, m image.Image) {
			p.foreign(data, func(o *image.Image) { o.Locations[0] = origintest.Location("heavy", object(m)) })
		},
		"read-only":   func(p *pair, _ image.Image) { p.stores.ByID("heavy").ReadOnly = true },
		"unavailable": func(p *pair, _ image.Image) { p.heavy.DeleteErr = backends.ErrUnavailable },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			m := p.twice(data, true)
			change(p, m)
			testkit.Must(t, p.Deleter.DeleteFromStore(t.Context(), m, "heavy"))
			if len(p.record(m.ID).Locations) != 1 || p.heavy.Len() != 1 {
				t.Errorf("%d locations, %d objects", len(p.record(m.ID).Locations), p.heavy.Len())
			}
		})
	}
	p := newPair(t, nil)
	m := p.twice(data, true)
	testkit.Must(t, p.heavy.Store.Delete(t.Context(), p.url(m)))
	if err := p.Deleter.DeleteFromStore(t.Context(), m, "heavy"); err != nil || len(p.record(m.ID).Locations) != 1 {
		t.Errorf("data that was already deleted: %v", err)
	}
}

// Several concurrent requests for different copies leave one copy.
func TestConcurrentDeletesKeepOneCopy(t *testing.T) {
	data := backendtest.MakeData(100)
	refused := 0
	for range 50 {
		p := newPair(t, nil)
		m := p.twice(data, true)
		errs := make([]error, 2)
		var wg sync.WaitGroup
		for i, store := range []string{"heavy", "light"} {
			wg.Go(func() { errs[i] = p.Deleter.DeleteFromStore(t.Context(), m, store) })
		}
		wg.Wait()
		left := p.record(m.ID)
		if got, err := p.read(left); len(left.Locations) != 1 || err != nil || !bytes.Equal(got, data) {
			t.Fatalf("remaining: %v, %v, %v", left.Locations, err, errs)
		}
		if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
			refused++
		}
	}
	if refused != 50 {
		t.Errorf("in %d of 50 runs, one request was refused", refused)
	}
}
