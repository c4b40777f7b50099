package operations

import (
	"bytes"
	"maps"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
)

// The metadata of a store is recorded for uploads and copies. It can't change the id of the
// store.
func TestStoreMetadataIsRecorded(t *testing.T) {
	metadata := func(at backends.Locator) map[string]string {
		return map[string]string{"id": "mount-1", "mountpoint": "/mnt", "store": "other"}
	}
	b := newBench(t, func(c *settings) {
		c.Stores[0].Metadata = metadata
		c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: mem.New("s"), Metadata: metadata})
	})
	m, err := b.upload(b.queued(nil), bytes.NewReader([]byte("data")), -1)
	testkit.Must(t, err)
	testkit.Must(t, b.Copier.Copy(t.Context(), m, "second", nil))
	if m, err = b.reg.Get(t.Context(), m.ID); err != nil || len(m.Locations) != 2 {
		t.Fatalf("%d locations, %v", len(m.Locations), err)
	}
	for i, store := range []string{b.stores.DefaultID(), "second"} {
		want := map[string]string{"id": "mount-1", "mountpoint": "/mnt", "store": store}
		if got := m.Locations[i].Metadata; !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
}
