package node

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
)

func TestInterruptStopsNode(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	n.Signal(syscall.SIGINT)
	select {
	case <-n.Done():
	case <-time.After(testenv.Limit):
		t.Error("Ctrl-C does not stop the node")
	}
	if !strings.Contains(n.Log(), "stopped") {
		t.Error("the log does not say that the node stopped")
	}
	n.MarkStopped()
}

func TestSecondNodeWithSameDataDirIsRejected(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	out, err := exec.CommandContext(t.Context(), testenv.Binary(t), "serve", "--set", "data_dir="+n.Dir, "--set", "listen.api=127.0.0.1:0", "--set", "listen.ops=127.0.0.1:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "another node") {
		t.Errorf("%v: %s", err, out)
	}
}
