//go:build servers

package systest

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
)

// stockDownloads downloads an image as Nova does, and with openstacksdk. Both clients check its hash.
const stockDownloads = `
import os, sys, glanceclient, openstack
endpoint, image, folder = sys.argv[1:]
cloud = openstack.connect(image_endpoint_override=endpoint)
with open(os.path.join(folder, "glanceclient"), "wb") as f:
    for piece in glanceclient.Client("2", session=cloud.session, endpoint_override=endpoint).images.data(image):
        f.write(piece)
cloud.image.download_image(image, output=os.path.join(folder, "openstacksdk"))
`

// rawDownload saves the response without decoding it, as some backup scripts do.
const rawDownload = `
import shutil
with open(os.path.join(folder, "raw"), "wb") as f:
    shutil.copyfileobj(cloud.image.download_image(image, stream=True).raw, f)
`

func TestStockClientsDecodeDownloadsThroughHAProxy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		named, program string
		files          []string
		compressed     float64
	}{
		{"[]", stockDownloads + rawDownload, []string{"glanceclient", "openstacksdk", "raw"}, 1},
		{"[openstacksdk]", stockDownloads, []string{"glanceclient", "openstacksdk"}, 2},
	} {
		n, dir := testenv.Glimpse(t, compressBoth, "api.compress_clients="+c.named), t.TempDir()
		balancer := testenv.HAProxy(t, n)
		id, file := uploadBytes(t, on(t, balancer), "disk", mostlyEmptyDisk())

		testenv.Run(t, []string{"OS_AUTH_TYPE=none", "OS_ENDPOINT=http://" + balancer}, "/usr/bin/python3", "-c", c.program,
			"http://"+balancer, id, dir)
		for _, name := range c.files {
			checkEqualFiles(t, file, filepath.Join(dir, name))
		}
		if got := waitForMetric(t, n, "glimpse_compression_downloads_total", c.compressed); got != c.compressed {
			t.Errorf("with the clients %s, %v downloads were compressed", c.named, got)
		}
	}
}
