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
		testkit.Must(t, n.Client.Check(t.Context()))
		time.Sleep(time.Second)
		l.setBusy(time.Minute)
		l.dialError.Store(&os.ErrDeadlineExceeded)
		n.Client.startProbe()
		time.Sleep(probeTimeout - time.Second)
		if !n.Client.isGone() {
			t.Error("the probe has waited on the connection of an earlier probe")
		}
	})
}
