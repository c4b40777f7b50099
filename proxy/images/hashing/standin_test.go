package hashing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// A node with the credentials hashes for a zone without nodes. If the site is cut off, the image waits for its return.
func TestAbsentSiteLosesNoLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, hasNodes := &origintest.FlakyStore{StatErr: backends.ErrUnavailable}, true
		b := newBench(t, func(c *settings) {
			c.Clustered, c.Stores[0].Zone, c.Stores[0].Backend = true, "site", store
			c.Near = func(zone string) bool { return zone == "" }
			c.HasNodes = func(context.Context, *origin.Store) (bool, error) { return hasNodes, nil }
		})
		store.Store = b.store
		data := backendtest.MakeData(1000)
		m := b.importing(data, sha512Of(data))
		if b.pass(); store.Stats > 0 {
			t.Error("the node has asked the store, although its zone has a node")
		}
		hasNodes = false
		for range 2 * maxTries {
			time.Sleep(otherNodesDelay)
			b.pass()
		}
		store.StatErr = nil
		time.Sleep(otherNodesDelay)
		if b.pass(); b.record(m.ID).Status != image.Active || store.Faults == 0 {
			t.Errorf("the image is %s after %d failures", b.record(m.ID).Status, store.Faults)
		}
	})
}
