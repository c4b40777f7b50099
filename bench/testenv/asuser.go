package testenv

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// AsUser calls fn in a thread of another account, which then owns the sockets that fn creates. fn must not end the
// test.
func AsUser(t testing.TB, uid uint32, fn func() error) error {
	t.Helper()
	needServers(t, "other accounts")
	if os.Geteuid() != 0 {
		skipWithout(t, "other accounts need root")
	}
	become := func(uid uint32) { // unix.Setresuid would change all threads
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(uid), uintptr(uid), 0); errno != 0 {
			t.Fatal(errno) // the thread stays locked and ends with its goroutine
		}
	}
	runtime.LockOSThread()
	become(uid)
	err := fn()
	become(0)
	runtime.UnlockOSThread()
	return err
}
