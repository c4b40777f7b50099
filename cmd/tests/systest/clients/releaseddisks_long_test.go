//go:build long

package clients

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The second release is the first one with glimpse mount, and it knows no holes. No node runs after the upgrade, so
// all data must come from the folder.
func TestMountOpensDisksOfSecondRelease(t *testing.T) {
	testenv.Need(t, "qemu-img")
	release := testenv.BuildRelease(t, testenv.ReleaseCommit(t, "0.2.0"))
	n, disk := testenv.ReleasedGlimpse(t, release), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteSparse(t, disk, 100<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", disk, disk+".qcow2")
	n.Start()
	a := nodetest.On(t, n.API)
	id := a.Create("thin", "qcow2")
	a.Upload(id, disk+".qcow2")
	h := startHypervisor(t, release.Binary, "--endpoint", n.URL(""))
	h.complete(id)
	testkit.Must(t, h.keeper.Process.Signal(syscall.SIGTERM))
	testkit.Must(t, h.keeper.Wait())
	n.Stop()
	if h.isMounted() {
		t.Fatal("the mount of the release still runs")
	}

	h.install(testenv.Binary(t))
	h.start()
	h.awaitWorker(0)
	content, err := os.ReadFile(disk)
	testkit.Must(t, err)
	h.await("a read of the whole disk", h.open(id, content).read(0, len(content)))
}
