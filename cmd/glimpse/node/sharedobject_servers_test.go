//go:build servers

package node

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Two images share an S3 object, and a Glance has removed the credentials from the location of one of
// them. Both are readable, and the object stays until both are deleted.
func TestObjectSharedUnderAnotherURLStays(t *testing.T) {
	server := testenv.NewVersitygw(t)
	r := startNode(t, slog.New(slog.DiscardHandler), "default_store=s3", "stores.s3.type=s3", "stores.s3.endpoint="+server.URL, "stores.s3.bucket=images",
		"stores.s3.create_bucket=true", "stores.s3.part_size=5MiB", "stores.s3.access_key="+server.Access, "stores.s3.secret_key="+server.Secret, "stores.s3.location_credentials=true")
	images := r.reaper.Uploads.(registry.Registry)
	first := r.upload("shared")
	m, err := images.Get(t.Context(), first)
	testkit.Must(t, err)
	rewritten := m.Locations[0]
	rewritten.ID, rewritten.URL = 0, image.WithoutCredentials(rewritten.URL)
	if rewritten.URL == m.Locations[0].URL {
		t.Fatal("the location of the first image has no credentials")
	}
	var second struct{ ID string }
	testkit.Must(t, json.Unmarshal([]byte(r.request("POST", "/v2/images", "application/json", `{"disk_format": "raw", "container_format": "bare"}`, 201)), &second))
	if _, err := images.Update(t.Context(), second.ID, func(s *image.Image) error {
		s.Size, s.Locations = m.Size, []image.Location{rewritten}
		return s.SetStatus(image.Active)
	}); err != nil {
		t.Fatal(err)
	}
	if got := r.request("GET", "/v2/images/"+second.ID+"/file", "", "", 200); got != "shared" {
		t.Errorf("got %q", got)
	}
	r.request("DELETE", "/v2/images/"+second.ID, "", "", 204)
	if got := r.verifyInStore(first); !got.Good() {
		t.Errorf("the data of the first image: %+v", got)
	}
	r.request("DELETE", "/v2/images/"+first, "", "", 204)
	if _, err := os.Stat(filepath.Join(server.Data, "images", first)); !os.IsNotExist(err) {
		t.Errorf("the object is left: %v", err)
	}
}
