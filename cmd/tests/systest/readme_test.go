package systest

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
)

func TestDocumentedCommandsWork(t *testing.T) {
	testenv.Need(t, "curl", "openstack")
	all := testenv.DocBlocks(t, "console")
	if len(all) < 4 {
		t.Fatalf("only %d blocks of commands", len(all))
	}
	delete(all, "cluster")      // the test of cmd/dev/localcluster runs these commands
	delete(all, "import")       // needs a web server, see TestDocumentedImportWorks
	delete(all, "glancefolder") // the tests of cmd/packages run these commands, and the next ones
	delete(all, "normalcopies")
	for _, name := range []string{"backup", "restore", "verify"} {
		delete(all, name) // see TestDocumentedRecoveryWorks
	}
	n := testenv.Glimpse(t)
	for name, commands := range all {
		t.Run(name, func(t *testing.T) {
			if name == "check" { // the default ports may be in use on this machine
				commands = "export GLIMPSE_LISTEN_API=127.0.0.1:0 GLIMPSE_LISTEN_OPS=127.0.0.1:0\n" + commands
			}
			testenv.RunShell(t, testenv.NewProjectFolder(t), strings.ReplaceAll(commands, "127.0.0.1:9292", n.API))
		})
	}
}

// The commands in the welcome text of a node work.
func TestPrintedWelcomeCommandsWork(t *testing.T) {
	testenv.Need(t, "curl", "openstack")
	n := testenv.Glimpse(t)
	_, text, ok := strings.Cut(n.Log(), "in another terminal:\n")
	if !ok {
		t.Fatalf("nothing is printed: %s", n.Log())
	}
	var commands []string
	for l := range strings.Lines(text) {
		if strings.HasPrefix(l, "  ") {
			commands = append(commands, strings.TrimSpace(l))
		}
	}
	testenv.RunShell(t, testenv.NewProjectFolder(t), strings.Join(commands, "\n")+"\ncmp README.md first.img\n")
}

func TestInterruptStopsNode(t *testing.T) {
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
	n := testenv.Glimpse(t)
	out, err := exec.CommandContext(t.Context(), testenv.Binary(t), "serve", "--set", "data_dir="+n.Dir, "--set", "listen.api=127.0.0.1:0", "--set", "listen.ops=127.0.0.1:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "another node") {
		t.Errorf("%v: %s", err, out)
	}
}
