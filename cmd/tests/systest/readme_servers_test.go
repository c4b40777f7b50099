//go:build servers

package systest

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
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
	for _, name := range []string{"copydatabase", "adopttrial", "usetrial", "endtrial", "invite", "join", "doctor", "back"} {
		delete(all, name) // see TestPageLeadsFromGlanceToClusterAndBack
	}
	n := testenv.Glimpse(t)
	for name, commands := range all {
		t.Run(name, func(t *testing.T) {
			if name == "check" { // the default ports may be in use on this machine
				commands = "export GLIMPSE_LISTEN_API=127.0.0.1:0 GLIMPSE_LISTEN_OPS=127.0.0.1:0\n" + commands
			}
			if name == "first" || name == "images" { // they name no address
				commands = "export GLIMPSE_LISTEN_API=" + n.API + "\n" + commands
			}
			testenv.RunShell(t, testenv.NewProjectFolder(t), strings.ReplaceAll(commands, "127.0.0.1:9292", n.API))
		})
	}
}

// The commands in the welcome text of a node work.
func TestPrintedWelcomeCommandsWork(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "openstack")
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
