//go:build servers

package node

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// runbookCommand matches the commands of the runbook that work on any machine with a node: whole lines, and those after "run".
var runbookCommand = regexp.MustCompile("(?m)^ *((?:glimpse|curl) .*)$|[Rr]un \\[?`(glimpse [^`]*)`")

// Each command that the runbook gives an operator works on a healthy node.
func TestRunbookCommandsWork(t *testing.T) {
	t.Parallel()
	_, nodes, _ := nodetest.StartSecuredCluster(t, 1)
	n := nodes[0]
	a, data := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "data")
	nodetest.WriteRandom(t, data, 1<<20)
	id := a.Create("popular", "raw")
	a.Upload(id, data)
	var pages string
	for _, name := range []string{"runbook.md", "repair.md"} { // the runbook's steps for one image are in repair.md
		page, err := os.ReadFile("../../../../docs/" + name)
		testkit.Must(t, err)
		pages += string(page)
	}
	commands := map[string]bool{}
	script := "glimpse() { bin/glimpse \"$@\" " + strings.Join(n.Args(), " ") + "; }\nset -x\n"
	for _, m := range runbookCommand.FindAllStringSubmatch(pages, -1) {
		if command := m[1] + m[2]; !commands[command] && !strings.Contains(command, "NODE") { // no node is missed
			commands[command] = true
			script += command + "\n"
		}
	}
	if len(commands) < 15 {
		t.Fatalf("only %d commands", len(commands))
	}
	script = strings.NewReplacer(
		"127.0.0.1:9294", n.Ops, "3b72d9d5-fb48-4646-b385-dfbe4f6efa56", id, "IMAGE", id, "STORE", "main", "SERVICE", "reaper",
	).Replace(script)
	testenv.RunShell(t, testenv.NewProjectFolder(t), script)
}
