package hostdisk

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"

	"glimpse/cmd/glimpse/client/imageapi"
)

// A node that knows nothing about an image still works for all others.
func TestRefusalIsNoFailureOfNode(t *testing.T) {
	srv := httptest.NewServer(nil) // answers 404
	defer srv.Close()
	n := &Nodes{Host: "h", Login: func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.Open(ctx, imageapi.Login{Endpoint: srv.URL, Token: "t"})
	}}
	defer n.Close()
	image := Image{ID: "11111111-1111-4111-8111-111111111111"}
	_, orderErr := n.ReadOrder(t.Context(), image)
	_, holdErr := n.Hold(t.Context(), image)
	if orderErr != nil || !errors.Is(holdErr, ErrNoDisk) {
		t.Errorf("read order: %v; hold: %v", orderErr, holdErr)
	}
	for name, err := range map[string]error{"save": n.SaveReadOrder(t.Context(), image, []uint32{1}), "release": n.Release(t.Context(), image)} {
		if !errors.Is(err, ErrNoDisk) {
			t.Errorf("%s: %v", name, err)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.nodes[0].RetryAt.IsZero() {
		t.Error("the host avoids the node")
	}
}
