//go:build servers

package engine

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// After a change of the user id, Kubernetes gives the group access to all files of a volume, and their owner stays.
func TestDatabaseOfAnotherUserIsAccepted(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "registry.db")
	for _, name := range []string{path, path + "-wal"} {
		testkit.Must(t, os.WriteFile(name, []byte("data"), 0o600))
	}
	for _, name := range []string{filepath.Dir(dir), dir, path, path + "-wal"} {
		testkit.Must(t, os.Chmod(name, 0o770))
	}
	// The thread must not end: it may have started the MariaDB of all tests, which the kernel would then kill.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	testkit.Must(t, unix.Setfsuid(70002))
	defer func() { testkit.Must(t, unix.Setfsuid(0)) }()
	testkit.Must(t, makePrivate(path))
}
