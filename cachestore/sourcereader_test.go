package cachestore

import (
	"bytes"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/meter"
)

// The source of the home level asks the previous owners of an extent before the store.
func TestFetchTellsStoreFromOtherNodes(t *testing.T) {
	data := bytes.Repeat([]byte("content!"), 8*kib)
	for want, sender := range map[meter.Source]chunk.Sender{meter.FromStore: {}, meter.FromPeer: {ID: "previous"}} {
		t.Run(want.String(), func(t *testing.T) {
			var m meter.Meter
			cfg := testConfig(8)
			cfg.TrackFetch = func(chunk.Object) (*meter.Meter, func(error)) { return &m, func(error) {} }
			home := openStore(t, cfg, nil).NewLevel("home", &sendingSource{data: data, sender: sender})
			_, err := readRange(t.Context(), home, testObject(data), 0, -1)
			testkit.Must(t, err)
			store, peer := m.Bytes(meter.FromStore), m.Bytes(meter.FromPeer)
			if m.Bytes(want) != int64(len(data)) || store+peer != int64(len(data)) {
				t.Errorf("of %d bytes, %d count for the store and %d for other nodes", len(data), store, peer)
			}
		})
	}
}
