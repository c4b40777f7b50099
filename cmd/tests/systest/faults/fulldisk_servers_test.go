//go:build servers

package faults

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// fillDisk writes a file that takes all free space.
func fillDisk(t *testing.T, file string) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	testkit.Must(t, err)
	defer f.Close()
	for b := make([]byte, 1<<20); len(b) > 0; {
		switch _, err := f.Write(b); {
		case errors.Is(err, syscall.ENOSPC):
			b = b[:len(b)/2]
		case err != nil:
			t.Fatal(err)
		}
	}
}

// The disk of data_dir is full. Downloads continue, also after a restart. If the database is on this
// disk, changes are rejected with the reason. When there is space again, everything works without a
// restart.
func TestNodeRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	t.Run("with the database", func(t *testing.T) {
		checkFullDisk(t, 503, "stores.main.path="+t.TempDir())
	})
	t.Run("with the cache only", func(t *testing.T) {
		checkFullDisk(t, 201, testenv.MemberSettings(t, "n1", testenv.MariaDB(t), "", t.TempDir())...)
	})
}

// checkFullDisk expects this response to the creation of an image while the disk is full.
func checkFullDisk(t *testing.T, want int, sets ...string) {
	dir := faulttest.MountSmallDisk(t, "64m")
	n := testenv.Glimpse(t, append(sets, "data_dir="+dir, "stores.main.cache=on", "cache.memory.size=32MiB", "cache.disk.path="+dir+"/cache", "cache.disk.size=1GiB")...)
	a, folder, ballast := nodetest.On(t, n.API), t.TempDir(), filepath.Join(dir, "ballast")
	files := map[string]string{}
	upload := func(id string) {
		files[id] = filepath.Join(folder, id)
		nodetest.WriteRandom(t, files[id], 5<<20)
		a.Upload(id, files[id])
	}
	downloadAll := func() {
		t.Helper()
		for id, file := range files {
			a.CheckDownload(id, file)
		}
	}
	cached := func() float64 { return nodetest.ReadMetric(t, n, `glimpse_cache_bytes{tier="disk"}`) }
	upload(a.Create("first", "raw"))
	upload(a.Create("second", "raw"))
	queued := a.Create("queued", "raw")
	testkit.WaitUntil(t, "images on disk", func() bool { return cached() > 0 })
	if code, body := a.Text("DELETE", "/v2/cache", ""); code != 204 {
		t.Fatal(code, body)
	}
	testkit.WaitUntil(t, "an empty cache", func() bool { return cached() == 0 })

	fillDisk(t, ballast)
	for range 2 { // from the store, and from memory
		downloadAll()
	}
	// The node may have freed space. A probe or a temporary file would free more space later.
	testkit.WaitUntil(t, "the disk stays full", func() bool {
		fillDisk(t, ballast)
		_, dataProbe := os.Stat(dir + "/.probe")
		_, cacheProbe := os.Stat(dir + "/cache/.tmp-probe")
		temporary := nodetest.FindFiles(t, dir, func(name string) bool { return strings.HasPrefix(name, ".tmp-") })
		var disk unix.Statfs_t
		testkit.Must(t, unix.Statfs(dir, &disk))
		return dataProbe != nil && cacheProbe != nil && len(temporary) == 0 && disk.Bfree == 0
	})
	code, body := a.Text("POST", "/v2/images", `{"name": "`+strings.Repeat("x", 200)+`"}`, "Content-Type", "application/json")
	if code != want || want == 503 && !strings.Contains(body, "disk of the image registry is full") {
		t.Errorf("a new image: %d %s", code, body)
	}
	if code, body := nodetest.On(t, n.Ops).Text("GET", "/readyz", ""); code != 200 {
		t.Errorf("a load balancer would remove the node: %d %s", code, body)
	}
	n.Kill()
	fillDisk(t, ballast)
	n.Start()
	downloadAll()
	n.Stop()
	fillDisk(t, ballast)
	if want == 503 { // SQLite may need some space to open a database, except after a crash
		testkit.Must(t, os.Remove(ballast))
		n.Start()
	} else {
		n.Start()
		downloadAll()
		testkit.Must(t, os.Remove(ballast))
	}

	upload(queued)
	testkit.WaitUntil(t, "the disk cache is used again", func() bool { downloadAll(); return cached() > 0 })
	for line := range strings.Lines(n.Log()) {
		if strings.Contains(line, "level=ERROR") || strings.Contains(line, "level=WARN") {
			t.Log(line)
		}
	}
}
