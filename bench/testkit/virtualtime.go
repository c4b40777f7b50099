package testkit

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Simulate runs a test in the virtual time of package synctest. The race detector of Go 1.26 crashes if two threads fire expired
// timers of one bubble at once (go.dev/issue/78156). So the detector gets one thread, on which it still finds races.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if hasRaceDetector {
		oneThread.Lock()
		defer oneThread.Unlock()
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, test)
}

// oneThread keeps a parallel test from restoring the number of threads during another simulation.
var oneThread sync.Mutex
