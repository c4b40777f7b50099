//go:build servers

package node

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "curl", "openstack")
	blocks, n := testenv.DocBlocks(t, "console"), testenv.Glimpse(t)
	address := "export GLIMPSE_LISTEN_API=" + n.API + "\n" // for commands that name no address
	for name, setup := range map[string]string{
		"first":     address,
		"images":    address,
		"check":     "export GLIMPSE_LISTEN_API=127.0.0.1:0 GLIMPSE_LISTEN_OPS=127.0.0.1:0\n", // the default ports may be in use
		"openstack": "",
	} {
		t.Run(name, func(t *testing.T) {
			if blocks[name] == "" {
				t.Fatal("no document has this block")
			}
			testenv.RunShell(t, testenv.NewProjectFolder(t), setup+strings.ReplaceAll(blocks[name], "127.0.0.1:9292", n.API))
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
