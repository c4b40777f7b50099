package sqlstore

import (
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var locationTests = testGroup{
	"URLs with a prefix are found, newest first": func(t *testing.T, r testRegistry) {
		createImageAt(t, r, nil, "file:///b%c/d_e/1", "file:///b%c/dxe/other", "s3://b%c/d_e/x")
		gone := createImageAt(t, r, nil, "file:///b%c/d_e/deleted")
		createImageAt(t, r, nil, "filesystem:///b%c/d_e/2", "file:///B%C/D_E/capitals", "file:///b%c/d_e/3")
		deleteImage(t, r, gone.ID)
		prefixes := []string{"file:///b%c/d_e/", "filesystem:///b%c/d_e/"}
		for n, want := range map[int][]secret.Text{
			9: {"file:///b%c/d_e/3", "filesystem:///b%c/d_e/2", "file:///b%c/d_e/1"},
			1: {"file:///b%c/d_e/3"},
		} {
			got, err := r.LocationURLs(t.Context(), prefixes, "", n)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("the newest %d: %d URLs, %v", n, len(got), err)
			}
		}
		got, err := r.LocationURLs(t.Context(), prefixes, "some-node", 9)
		if err != nil || len(got) != 0 {
			t.Errorf("a node without images: %d URLs, %v", len(got), err)
		}

		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up, err := r.BeginUpload(t.Context(), m.ID, "main", "some-node")
		testkit.Must(t, err)
		a := activation("file:///b%c/d_e/held")
		a.Node = "some-node"
		_, err = r.CompleteUpload(t.Context(), up.Token, a)
		testkit.Must(t, err)
		got, err = r.LocationURLs(t.Context(), prefixes, "some-node", 9)
		if err != nil || !slices.Equal(got, []secret.Text{"file:///b%c/d_e/held"}) {
			t.Errorf("a node with one image: %d URLs, %v", len(got), err)
		}
	},
	"the stores of all locations are found": func(t *testing.T, r testRegistry) {
		createImageAt(t, r, map[string]string{"store": "zebra"}, "s3://x/1", "s3://x/2")
		createImageAt(t, r, map[string]string{"store": "Ceph", "other": "x"}, "rbd://x/1")
		createImageAt(t, r, nil, "http://x/1")
		gone := createImageAt(t, r, map[string]string{"store": "deleted"}, "s3://x/3")
		deleteImage(t, r, gone.ID)
		got, err := r.LocationStores(t.Context(), 100)
		if err != nil || !slices.Contains(got, "Ceph") || !slices.Contains(got, "zebra") || slices.Contains(got, "deleted") || slices.Contains(got, "") {
			t.Error(got, err)
		}
	},
	"only a known setting has a value": func(t *testing.T, r testRegistry) {
		if got, err := r.GetSetting(t.Context(), "known"); got != "" || err != nil {
			t.Errorf("before it is stored: %q %v", got, err)
		}
		_, err := r.InitSetting(t.Context(), "known", "value")
		testkit.Must(t, err)
		if got, err := r.GetSetting(t.Context(), "known"); got != "value" || err != nil {
			t.Errorf("afterwards: %q %v", got, err)
		}
	},
}

// createImageAt makes an active image with one location for each URL.
func createImageAt(t *testing.T, r registry.Registry, metadata map[string]string, urls ...secret.Text) image.Image {
	t.Helper()
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	return updateImage(t, r, m.ID, func(m *image.Image) {
		m.Status = image.Active
		for _, url := range urls {
			m.Locations = append(m.Locations, image.Location{URL: url, Metadata: metadata, Status: "active"})
		}
	})
}
