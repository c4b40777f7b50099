//go:build servers

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// clusterNodesOnFreePorts returns the nodes with free ports.
func clusterNodesOnFreePorts(t *testing.T) []clusterNode {
	t.Helper()
	all := clusterNodes(firstPort)
	for i := range all {
		for _, at := range []*string{&all[i].api, &all[i].ops, &all[i].peer, &all[i].gossip} {
			port, err := testenv.FreePort()
			if err != nil {
				t.Fatal(err)
			}
			*at = fmt.Sprint("127.0.0.1:", port)
		}
	}
	return all
}

// The commands in docs/clustering.md work. The test changes only the ports. An image is
// uploaded to one node and downloaded from another, and a fourth node joins and leaves.
func TestDocumentedCommandsAddAndDrainANode(t *testing.T) {
	testenv.Need(t, "mariadbd", "mariadb-install-db", "curl")
	all, project := clusterNodesOnFreePorts(t), testenv.NewProjectFolder(t)
	commands := testenv.DocBlocks(t, "console")["cluster"]
	for i, m := range clusterNodes(firstPort) {
		commands = strings.ReplaceAll(commands, m.api, all[i].api)
	}
	dir := filepath.Join(project, folder)
	var out bytes.Buffer
	err := runCluster(t.Context(), &out, dir, all, func() {
		output := testenv.RunShell(t, project, commands)
		for _, want := range []string{" n4 ", "draining: "} {
			if !strings.Contains(output, want) {
				t.Errorf("the output lacks %q:\n%s", want, output)
			}
		}
		if log, err := os.ReadFile(filepath.Join(project, "n4.log")); !strings.Contains(string(log), "all was handed over") {
			t.Errorf("the fourth node did not move its data: %v, %s", err, log)
		}
		// The command that the program prints also works.
		var status string
		for l := range strings.Lines(out.String()) {
			if strings.HasPrefix(l, "  bin/glimpse cluster status ") {
				status = l
			}
		}
		testkit.Eventually(t, func() (bool, string) {
			now := testenv.RunShell(t, project, status)
			return !strings.Contains(now, " n4 ") && strings.Count(now, " ready ") == startedNodes, now + "want three nodes without n4"
		})
		// A second cluster in the same folder is refused, and the first one continues.
		if err := runCluster(t.Context(), &out, dir, all, func() { t.Error("a second cluster runs in the same folder") }); err == nil || !strings.Contains(err.Error(), dir) {
			t.Error(err)
		}
		if _, err := os.Stat(filepath.Join(dir, "n1.yaml")); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Error("the folder was not deleted")
	}
}
