//go:build servers

package clients

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// lastWithoutParkedReads is the last release whose mount keeps all waiting reads in slots. A mount outlives
// upgrades, so a mount that this release has begun may still run.
const lastWithoutParkedReads = "0.9.0"

func TestMountIsUpgradedAndRolledBackUnderGuests(t *testing.T) {
	const mib = 1 << 20
	first := testenv.BuildRelease(t, testenv.ReleaseCommit(t, lastWithoutParkedReads)).Binary
	old, n := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Glimpse(t)
	h := startHypervisor(t, first, "--endpoint", n.URL(""))
	complete := h.open(uploadDisk(nodetest.On(t, n.API), 2*mib))
	sick := h.open(uploadDisk(nodetest.On(t, n.API), 80*mib))
	h.complete(complete.id)
	testkit.Must(t, os.WriteFile(h.file("downloaded"), complete.content, 0o644))
	normal := h.open("downloaded", complete.content)
	checkOthers := func(when string) {
		t.Helper()
		h.await("a guest with all its data "+when, complete.read(0, 2*mib), normal.read(0, 2*mib), sick.read(0, 4096))
	}
	var st unix.Stat_t
	testkit.Must(t, unix.Stat(h.base, &st))
	awaitRequests := func(want int) {
		t.Helper()
		testkit.WaitUntil(t, "the reads in the kernel", func() bool { return countFUSERequests(t, st.Dev) >= want })
	}

	n.Stop()
	few := sick.read(2*mib, 48*mib)
	awaitRequests(48 * 16)
	for _, version := range []string{n.Binary(), old, n.Binary()} {
		h.install(version)
		h.killWorker()
		checkOthers("after the change to " + version)
	}
	h.install(old)
	h.killWorker()
	n.Start()
	h.await("a read from before the rollback", few)

	// The kernel still has the limits of the first worker.
	h.install(n.Binary())
	h.killWorker()
	n.Stop()
	many := []chan error{sick.read(64*mib, 16*mib)}
	shared, err := unix.Mmap(-1, 0, mib, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	testkit.Must(t, err)
	for range 128 { // 2 GiB
		many = append(many, inBackground(func() error {
			_, err := unix.Preadv(int(sick.Fd()), slices.Repeat([][]byte{shared}, 16), 64*mib)
			return err
		}))
	}
	awaitRequests(2048 * 16)
	checkOthers("while 2 GiB of reads wait")

	for _, version := range []string{old, n.Binary()} {
		h.install(version)
		h.killWorker()
		checkOthers("while 2 GiB of reads wait for " + version)
	}
	n.Start()
	h.await("one of many reads", many...)

	h.install(old)
	h.killWorker()
	h.await("a read after the last rollback", sick.read(0, 80*mib))
}

// countFUSERequests returns the number of requests of a mount that have no answer.
func countFUSERequests(t *testing.T, device uint64) (n int) {
	t.Helper()
	fs, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC)
	testkit.Must(t, err)
	defer unix.Close(fs)
	testkit.Must(t, unix.FsconfigCreate(fs))
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	testkit.Must(t, err)
	defer unix.Close(root)
	text, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/%d/waiting", root, unix.Minor(device)))
	testkit.Must(t, err)
	_, err = fmt.Sscan(string(text), &n)
	testkit.Must(t, err)
	return n
}
