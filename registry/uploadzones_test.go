package registry_test

import (
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestAbsentZoneDelaysNoUploadElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.create(t, image.Queued)
		w := c.nodes[0]
		w.cluster.MayFetchUpload = func(image.Image, string) bool { return false }
		c.nodes[1].hangs.Store(true)
		up, err := w.writes.BeginUpload(t.Context(), id, "main", "n0")
		testkit.Must(t, err)
		d := measure(func() {
			_, err = w.writes.CompleteUpload(t.Context(), up.Token, registry.Activation{HashAlgo: "sha512", URL: "file:///x", Key: "k"})
		})
		if err != nil || d > 0 {
			t.Errorf("the upload took %s: %v", d, err)
		}
	})
}
