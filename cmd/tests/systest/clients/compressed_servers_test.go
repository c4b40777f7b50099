//go:build servers

package clients

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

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
		{"[]", nodetest.StockDownloads + rawDownload, []string{"glanceclient", "openstacksdk", "raw"}, 1},
		{"[openstacksdk]", nodetest.StockDownloads, []string{"glanceclient", "openstacksdk"}, 2},
	} {
		n, dir := testenv.Glimpse(t, nodetest.CompressBoth, "api.compress_clients="+c.named), t.TempDir()
		balancer := testenv.HAProxy(t, n)
		id, file := nodetest.UploadBytes(t, nodetest.On(t, balancer), "disk", mostlyEmptyDisk())

		testenv.Run(t, []string{"OS_AUTH_TYPE=none", "OS_ENDPOINT=http://" + balancer}, "/usr/bin/python3", "-c", c.program,
			"http://"+balancer, id, dir)
		for _, name := range c.files {
			nodetest.CheckEqualFiles(t, file, filepath.Join(dir, name))
		}
		got := nodetest.WaitForMetric(t, n, "glimpse_compression_downloads_total", c.compressed)
		if got != c.compressed {
			t.Errorf("with the clients %s, %v downloads were compressed", c.named, got)
		}
	}
}
