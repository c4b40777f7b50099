package consistency

import (
	"slices"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// A drain relies on this search. Each node has its own folder of the store local.
func TestOnlyCopiesAreThoseThatNoRunningNodeCanRead(t *testing.T) {
	h, ctx := newHarness(t), t.Context()
	stores, err := origin.NewStores([]origin.Store{
		{ID: "local", Backend: h.store, Unshared: true},
		{ID: "second", Backend: mem.New("s"), Unshared: true},
		{ID: "shared", Backend: mem.New("o")},
	}, "local", false)
	testkit.Must(t, err)
	// add gives an image a location. A Glance notes no node.
	add := func(id, store, node string) {
		if _, err := h.db.Images.Get(ctx, id); err != nil {
			_, err = h.db.Images.Create(ctx, image.Image{ID: id, Status: image.Active, Visibility: image.Private})
			testkit.Must(t, err)
		}
		up, err := h.db.Uploads.BeginCopy(ctx, id, store, node)
		testkit.Must(t, err)
		url := secret.Text("mem://" + map[string]string{"local": "m", "second": "s", "shared": "o"}[store] + "/" + id)
		testkit.Must(t, h.db.Uploads.SaveLocator(ctx, up.Token, url))
		at := registry.Activation{Size: 1, URL: url, Metadata: map[string]string{image.StoreKey: store}, Node: node}
		_, err = h.db.Uploads.ReplaceLocation(ctx, up, image.Location{}, at)
		testkit.Must(t, err)
	}
	for id, copies := range map[string][][2]string{
		"only-here":        {{"local", "self"}},
		"twice-here":       {{"local", "self"}, {"second", "self"}},
		"also-shared":      {{"local", "self"}, {"shared", ""}},
		"also-running":     {{"local", "self"}, {"second", "running"}},
		"also-stopped":     {{"local", "self"}, {"second", "stopped"}},
		"only-stopped":     {{"local", "stopped"}},
		"shared-since":     {{"shared", "self"}},
		"Glance-here":      {{"local", ""}},
		"Glance-elsewhere": {{"local", ""}},
	} {
		for _, c := range copies {
			add(id, c[0], c[1])
		}
	}
	h.store.Replace("Glance-here", []byte("x"))
	expect := func(found []OnlyCopy, want ...string) {
		t.Helper()
		var got []string
		for _, o := range found {
			got = append(got, o.ImageID)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	found, err := OnlyCopies{
		Registry: h.db.Inventory, Stores: stores, Running: []string{"running"},
	}.OnThisNode(ctx, "self")
	testkit.Must(t, err)
	expect(found, "Glance-here", "also-stopped", "only-here", "twice-here")
	found, err = OnlyCopies{
		Registry: h.db.Inventory, Stores: stores, Running: []string{"running", "self"},
	}.OnAbsentNodes(ctx)
	testkit.Must(t, err)
	expect(found, "only-stopped")
}
