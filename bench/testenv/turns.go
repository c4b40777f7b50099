package testenv

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// turnLimit is longer than the slowest test that takes a turn.
const turnLimit = 30 * time.Minute

// TakeTurn waits until no other test on this machine has the turn, and keeps the turn until the end of the test. Tests
// that compare durations, or that overload the machine, call it first. Leaving out t.Parallel is not enough, because
// other packages run at the same time.
func TakeTurn(t testing.TB) {
	t.Helper()
	t.Cleanup(lockMachine(t, "turn"))
}

// lockMachine takes a lock that all processes share. The lock is a socket without a file, so it ends with its process.
func lockMachine(t testing.TB, name string) (unlock func()) {
	t.Helper()
	for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		lock, err := net.Listen("unix", "@glimpse-test-lock-"+name)
		if err == nil {
			return func() { lock.Close() }
		}
		if !errors.Is(err, syscall.EADDRINUSE) || time.Since(begun) > turnLimit {
			t.Fatalf("waiting for the lock %s: %v", name, err)
		}
	}
}
