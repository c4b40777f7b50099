package testkit

import (
	"time"
)

// T is the part of a test that the tools need. The tests of rapid have it too.
type T interface {
	Helper()
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Must ends the test if err is not nil.
func Must(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// WaitLimit is the limit for each wait, deadline and timeout that a test does not want to reach. It only ends tests that
// would hang, so it is long enough for a busy machine.
const WaitLimit = 5 * time.Minute

// WaitUntil calls ok until it returns true, and ends the test after WaitLimit.
func WaitUntil(t T, what string, ok func() bool) {
	t.Helper()
	Eventually(t, func() (bool, string) { return ok(), what })
}

// Eventually is WaitUntil for a check that describes what it has seen. The failure shows the last description.
// The pauses grow, so a short wait ends soon, and a long one leaves the processors to the work that it waits for.
func Eventually(t T, check func() (ok bool, seen string)) {
	t.Helper()
	for start := time.Now(); ; {
		ok, seen := check()
		if ok {
			return
		}
		waited := time.Since(start)
		if waited > WaitLimit {
			t.Fatalf("%s: not within %s", seen, WaitLimit)
		}
		time.Sleep(min(time.Millisecond+waited/10, 50*time.Millisecond))
	}
}
