package operations

import (
	"bytes"
	"errors"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
)

// Other nodes find the uploading node, and the key under which it has cached the data.
func TestNewUploadIsFoundByOtherNodes(t *testing.T) {
	b := newBench(t, nil)
	m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(1000)), -1)
	testkit.Must(t, err)
	o, err := b.origin.Resolver.FindObject(t.Context(), m.ID)
	if err != nil || len(b.cache.published[o.Key]) == 0 {
		t.Errorf("the chunks under %q can't be read: %v", o.Key, err)
	}
	if node, err := b.origin.Resolver.Uploader(t.Context(), o); err != nil || node != "n1" {
		t.Errorf("uploaded by %q, %v", node, err)
	}
	empty, err := b.upload(b.queued(nil), bytes.NewReader(nil), -1)
	testkit.Must(t, err)
	if _, err := b.origin.Resolver.FindObject(t.Context(), empty.ID); !errors.Is(err, origin.ErrNoData) {
		t.Errorf("an empty image: %v", err)
	}
}
