//go:build servers

package faults

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The data folder of a node in front of another service has the cache, the copies of images and an SQLite file.
func TestNodeServesAndStopsWithSilentDataFolder(t *testing.T) {
	t.Parallel()
	service, folder := testenv.Glimpse(t), testenv.NewFaultyFolder(t, t.TempDir())
	n := testenv.Glimpse(t, "registry.url=http://"+service.API, "data_dir="+folder.Path, "cache.memory.size=32MiB", "cache.verify=once",
		"cache.disk.size=256MiB", "cache.disk.min_free=0%", "api.disable_by_file_path="+folder.Path+"/disabled")
	upload := func(size int64) (id, file string) {
		id, file = nodetest.On(t, service.API).Create("image", "raw"), filepath.Join(t.TempDir(), "image")
		nodetest.WriteRandom(t, file, size)
		nodetest.On(t, service.API).Upload(id, file)
		return id, file
	}
	a := nodetest.On(t, n.API)
	warm, file := upload(48 << 20)
	a.CheckDownload(warm, file)

	folder.Set(testenv.FolderFault{Full: true})
	testkit.WaitUntil(t, "the full folder", func() bool { return hasCause(t, n, "data_dir is full") })
	a.CheckDownload(upload(1 << 20))
	folder.Heal()
	waitForProblem(t, n, "")

	folder.Set(testenv.FolderFault{Silent: true})
	a.CheckDownload(warm, file)
	a.CheckDownload(upload(2 << 20))
	testkit.WaitUntil(t, "the silent folder", func() bool { return hasCause(t, n, "data_dir does not answer") })
	if code, body := nodetest.On(t, n.Ops).Text("GET", "/readyz", ""); code != 200 {
		t.Errorf("a load balancer would remove the node: %d %s", code, body)
	}
	n.Signal(syscall.SIGTERM)
	testkit.WaitUntil(t, "the stop", func() bool { return strings.Contains(n.Log(), "msg=stopped") })
	// The kernel ends a process only after FUSE has taken the pages that SQLite has mapped.
	folder.Heal()
	<-n.Done()
	n.MarkStopped()
}

func hasCause(t *testing.T, n *testenv.Node, cause string) bool {
	for _, p := range nodetest.ReadStatus(t, n).Problems {
		if strings.Contains(p.Text, cause) {
			return true
		}
	}
	return false
}
