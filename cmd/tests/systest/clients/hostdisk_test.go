package clients

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/tests/systest/nodetest"
)

// A guest has read a part of its disk when the image is deleted.
func TestDiskOnHostOutlivesImage(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	api, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 10<<20)
	content, err := os.ReadFile(file)
	testkit.Must(t, err)
	id := api.Create("deleted", "raw")
	api.Upload(id, file)

	nodes := &hostdisk.Nodes{Host: "host", Login: func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.Open(ctx, imageapi.Login{Endpoint: n.URL(""), Token: "t"})
	}}
	defer nodes.Close()
	store, err := hostdisk.Open(hostdisk.Config{Folder: t.TempDir(), Source: nodes, Log: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	defer store.Close()
	d, err := store.OpenImage(t.Context(), id)
	testkit.Must(t, err)
	got := make([]byte, len(content))
	_, err = d.ReadAt(t.Context(), got[:1<<20], 0)
	testkit.Must(t, err)
	image := hostdisk.Image{ID: id, Size: d.Size()}
	order := []uint32{3, 1, 2}
	testkit.Must(t, nodes.SaveReadOrder(t.Context(), image, order))
	if known, err := nodes.ReadOrder(t.Context(), image); err != nil || !slices.Equal(known, order) {
		t.Errorf("read order: %v, %v", known, err)
	}
	for _, deleted := range []bool{false, true} {
		if deleted {
			api.Text("DELETE", "/v2/images/"+id, "")
		}
		if hold, err := nodes.Hold(t.Context(), image); err != nil || hold.Withdrawn != deleted || hold.Life <= 0 {
			t.Errorf("hold: %+v, %v", hold, err)
		}
	}
	if _, err := d.ReadAt(t.Context(), got, 0); err != nil || !bytes.Equal(got, content) {
		t.Errorf("wrong data, %v", err)
	}
}
