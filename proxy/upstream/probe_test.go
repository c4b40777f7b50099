package upstream

import (
	"os"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// After the server's machine is gone, an open connection stays silent, like one to a busy server.
func TestFirstProbeNoticesLostMachine(t *testing.T) {
	simulateLine(t, func(t *testing.T, l *line, n *node) {
		testkit.Must(t, n.Check(t.Context()))
		time.Sleep(time.Second)
		l.setBusy(time.Minute)
		l.dialError.Store(&os.ErrDeadlineExceeded)
		n.startProbe()
		time.Sleep(probeTimeout - time.Second)
		if !n.isGone() {
			t.Error("the probe has waited on the connection of an earlier probe")
		}
	})
}
