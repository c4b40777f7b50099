//go:build long

package systest

import (
	"crypto/sha1"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestDataOfOlderReleasesIsUpgraded(t *testing.T) {
	t.Parallel()
	checkUpgrades(t, testenv.Releases(t)[recentReleases:])
}

// An operator may skip releases.
func TestRollingUpgradeFromOlderReleases(t *testing.T) {
	t.Parallel()
	for _, commit := range testenv.Releases(t)[recentClusters:] {
		if commit != firstRelease {
			t.Run(commit, func(t *testing.T) { newUpgrade(t, commit).roll() })
		}
	}
}

// A hypervisor and its node have different versions, and the disks on the hypervisor come from the other version. The second
// release knows no holes.
func TestThinDisksWorkWithRelease(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	testenv.Need(t, "qemu-img")
	old, n, dir := testenv.BuildRelease(t, secondRelease).Binary, testenv.NewGlimpse(t), t.TempDir()
	current := n.Binary()
	disk, file := filepath.Join(dir, "disk"), filepath.Join(dir, "disk.qcow2")
	sparse(t, disk, 100<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", disk, file)
	n.Start()
	a := on(t, n.API)
	id := a.create("thin", "qcow2")
	a.upload(id, file)
	n.Stop()
	name := fmt.Sprintf("%x", sha1.Sum([]byte(id)))
	const done, thin = "done\n", "done except for holes\n"
	for i, v := range []struct{ node, host, folder, completion string }{
		{old, old, "a", done},
		{current, current, "a", done},
		{current, current, "b", thin},
		{current, old, "b", done}, // stores the zeros
		{old, current, "b", done},
		{old, current, "c", done}, // the node knows no holes
	} {
		n.SetBinary(v.node)
		n.Start()
		out, base := filepath.Join(dir, "pulled"), filepath.Join(dir, fmt.Sprint("base", i))
		testenv.Run(t, nil, v.host, "pull", "-q", "--raw", "--endpoint", n.URL(""), id, out)
		testenv.Run(t, nil, "cmp", disk, out)

		testkit.Must(t, os.Mkdir(base, 0o755))
		mount := exec.Command(v.host, "mount", base, "--data", filepath.Join(dir, v.folder), "--endpoint", n.URL(""))
		mount.Env, mount.Stderr = testenv.Environ(), os.Stderr
		testkit.Must(t, mount.Start())
		stop := sync.OnceFunc(func() {
			_ = mount.Process.Signal(syscall.SIGTERM)
			_ = mount.Wait()
		})
		t.Cleanup(stop)
		mounted := filepath.Join(base, name)
		testkit.WaitUntil(t, "the disk is offered", func() bool { _, err := os.Stat(mounted); return err == nil })
		testkit.Must(t, os.Chtimes(mounted, time.Now(), time.Now()))
		testkit.WaitUntil(t, "the disk is complete", func() bool {
			b, _ := os.ReadFile(filepath.Join(dir, v.folder, name, "completion"))
			return string(b) == v.completion
		})
		n.Stop()
		testenv.Run(t, nil, "cmp", disk, mounted)
		stop()
	}
}

func TestEdgeZoneBesideOlderRelease(t *testing.T) {
	t.Parallel()
	newUpgrade(t, testenv.Releases(t)[recentClusters]).addEdgeZone()
}
