//go:build servers

package mount

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func TestOpenFilesAreUsersAfterRestart(t *testing.T) {
	m := newTestMount(t)
	awaitUsers := func(image, want string) {
		t.Helper()
		testkit.WaitUntil(t, want+" users of "+image, func() bool {
			n, _ := os.ReadFile(filepath.Join(m.state, diskName(image)+".users"))
			return string(n) == want
		})
	}
	first, second := m.openDirect(t, "used"), m.openDirect(t, "used")
	deleted, short := m.openDirect(t, "deleted"), m.openDirect(t, "short")
	testkit.Must(t, errors.Join(os.Remove(deleted.Name()), m.openDirect(t, "unused").Close()))
	awaitUsers("used", "1") // before the first read

	m.killWorker(t)
	readContent(t, short, alignedMemory(t), 0) // the new worker has opened the disks
	testkit.Must(t, errors.Join(first.Close(), m.openDirect(t, "used").Close(), short.Close()))
	awaitUsers("short", "0")
	awaitUsers("unused", "0")
	awaitUsers("used", "1")
	awaitUsers("deleted", "1")

	testkit.Must(t, errors.Join(second.Close(), deleted.Close()))
	awaitUsers("used", "0")
	awaitUsers("deleted", "0")
}

func TestStoppingMountOffersNoNewDisk(t *testing.T) {
	t.Setenv("GLIMPSE_TEST_ORPHAN", "1")
	m := newTestMount(t)
	f, _ := m.openDisk(t)
	isOffered := func(image string) bool {
		m.setState(t, diskName(image), true)
		_, err := os.Stat(filepath.Join(m.dir, diskName(image)))
		return err == nil
	}
	testkit.Must(t, m.keeper.Process.Signal(unix.SIGTERM))
	testkit.WaitUntil(t, "the stop", func() bool { return !isOffered(testkit.ID(t)) })
	m.killWorker(t)
	if isOffered("new") || m.has(diskName("new")+".users") {
		t.Error("the next worker offers a new disk, or asks the nodes for it")
	}
	checkContent(t, f.Name(), 1<<30, 4096) // another guest of the same image

	testkit.Must(t, m.keeper.Process.Kill())
	<-m.ended
	m.launch(t)
	testkit.WaitUntil(t, "new disks after the next start", func() bool { return isOffered("new") })
}
