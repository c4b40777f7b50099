package testkit

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Simulate is synctest.Test for crowds of goroutines with timers. The race detector of Go 1.26 crashes if two threads fire expired
// timers of one bubble at once (go.dev/issue/78156). So it gets one thread, on which it still finds races. t must not be parallel.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if hasRaceDetector {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, test)
}
