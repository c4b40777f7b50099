package commands

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

func TestSystemdLearnsHowLongTheStopMayTake(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	testkit.Must(t, err)
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	notifyStop(config.Limits{ShutdownDelay: time.Second, ShutdownGrace: time.Minute})
	text := make([]byte, 1000)
	n, err := socket.Read(text)
	if want := "STOPPING=1\nEXTEND_TIMEOUT_USEC=181000000"; err != nil || string(text[:n]) != want {
		t.Errorf("%q, %v; want %q", text[:n], err, want)
	}
}

// The unit of the packages relies on this code.
func TestExitCodeOfInvalidConfiguration(t *testing.T) {
	if code, _, errs := runCommand("serve", "--set", "listen.api=nowhere"); code != 78 {
		t.Errorf("exit code %d: %s", code, errs)
	}
}

// An empty variable in a script must not start a node with its own images.
func TestServeNeedsCompleteUpstreamAddress(t *testing.T) {
	for _, address := range []string{"", "images.example.org:9292"} {
		if code, _, errs := runCommand("serve", "--upstream", address, "--check"); code != 78 || !strings.Contains(errs, "--upstream must be") {
			t.Errorf("%q: exit code %d, %s", address, code, errs)
		}
	}
}
