package hashing

import (
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestSickNodeLosesNoLocation(t *testing.T) {
	f := &origintest.FlakyStore{}
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = f })
	f.Store = b.store
	data := backendtest.MakeData(300)
	b.source.SetPeers(origintest.HealthyPeer(data))
	m := b.importing(data, sha512Of(data))
	// In a cluster, another node finds the size.
	_, err := b.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
	testkit.Must(t, err)
	f.StatErr, f.OpenErr = backends.ErrUnavailable, backends.ErrUnavailable
	b.hashEntry(t.Context(), registry.Job{ImageID: m.ID, Tries: maxTries})
	if got := b.record(m.ID).Status; got != image.Importing {
		t.Errorf("the image is %s", got)
	}
}
