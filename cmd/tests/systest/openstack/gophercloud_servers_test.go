//go:build servers

package openstack

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imageimport"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// newGophercloudClient returns a client of the Image API for the user demo.
func newGophercloudClient(t *testing.T, k *testenv.KeystoneServer) *gophercloud.ServiceClient {
	t.Helper()
	provider, err := openstack.AuthenticatedClient(t.Context(), gophercloud.AuthOptions{
		IdentityEndpoint: k.URL, Username: "demo", Password: "demopw", TenantName: "demo", DomainID: "default",
	})
	testkit.Must(t, err)
	t.Cleanup(provider.HTTPClient.CloseIdleConnections)
	c, err := openstack.NewImageV2(provider, gophercloud.EndpointOpts{Region: "RegionOne"})
	testkit.Must(t, err)
	return c
}

// waitWithGophercloud waits like Terraform, which gives up if the image has any other status
// than these.
func waitWithGophercloud(t *testing.T, c *gophercloud.ServiceClient, id string, pending ...images.ImageStatus) *images.Image {
	t.Helper()
	var m *images.Image
	testkit.WaitUntil(t, "the image is active", func() (done bool) {
		var err error
		m, err = images.Get(t.Context(), c, id).Extract()
		testkit.Must(t, err)
		if slices.Contains(pending, m.Status) {
			return false
		}
		if m.Status != images.ImageStatusActive {
			t.Fatalf("the image is %s", m.Status)
		}
		return true
	})
	return m
}

// The requests are those of Terraform's resource openstack_images_image_v2 with web_download,
// and of programs that stage an image.
func TestGophercloudImportsImages(t *testing.T) {
	n, k, web := withImport(t)
	c := newGophercloudClient(t, k)
	a := nodetest.On(t, n.API).WithToken(k.Token(t, "demo", "demopw", "demo"))
	file := filepath.Join(web.Root, "image.raw")
	create := func(name string) string {
		private, protected := images.ImageVisibilityPrivate, false
		m, err := images.Create(t.Context(), c, images.CreateOpts{
			Name: name, ContainerFormat: "bare", DiskFormat: "raw", Protected: &protected, Visibility: &private, Tags: []string{"a"}, Properties: map[string]string{"key": "value"},
		}).Extract()
		testkit.Must(t, err)
		return m.ID
	}
	info, err := imageimport.Get(t.Context(), c).Extract()
	if err != nil || len(info.ImportMethods.Value) != 3 {
		t.Errorf("%v, %v", info, err)
	}

	id := create("terraform")
	testkit.Must(t, imageimport.Create(t.Context(), c, id, imageimport.CreateOpts{Name: imageimport.WebDownloadMethod, URI: web.URL + "/image.raw"}).ExtractErr())
	if m := waitWithGophercloud(t, c, id, images.ImageStatusQueued, images.ImageStatusSaving, images.ImageStatusImporting); m.SizeBytes != nodetest.FileSize(t, file) || m.Properties["key"] != "value" {
		t.Errorf("%+v", m)
	}
	a.CheckDownload(id, file)

	id = create("staged")
	f, err := os.Open(file)
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, imagedata.Stage(t.Context(), c, id, f).ExtractErr())
	testkit.Must(t, imageimport.Create(t.Context(), c, id, imageimport.CreateOpts{Name: imageimport.GlanceDirectMethod}).ExtractErr())
	waitWithGophercloud(t, c, id, images.ImageStatusUploading, images.ImageStatusImporting)
	a.CheckDownload(id, file)
}
