//go:build servers

package systest

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
)

func TestStockClientsDecodeDownloadsThroughHAProxy(t *testing.T) {
	t.Parallel()
	n, dir, disk := testenv.Glimpse(t, compressBoth), t.TempDir(), mostlyEmptyDisk()
	balancer := testenv.HAProxy(t, n)
	id, file := uploadBytes(t, on(t, balancer), "disk", disk)

	testenv.Run(t, []string{"OS_AUTH_TYPE=none", "OS_ENDPOINT=http://" + balancer}, "/usr/bin/python3", "-c", stockDownloads,
		"http://"+balancer, id, dir)
	checkEqualFiles(t, file, filepath.Join(dir, "glanceclient"))
	checkEqualFiles(t, file, filepath.Join(dir, "openstacksdk"))
	if saved := readMetric(t, n, savedMetric); saved <= float64(len(disk)) {
		t.Errorf("compression has saved %v bytes in two downloads of %d", saved, len(disk))
	}
}
