//go:build long

package commands

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

func TestClonedMachineIsNamedAndCanJoin(t *testing.T) {
	testenv.Binary(t) // the build needs the folder of the package
	prepareInviter(t, testenv.MariaDB(t))
	dir, err := os.Getwd()
	testkit.Must(t, err)
	// prepare returns the node of a machine, and the flags for its addresses.
	prepare := func(machine string) (*testenv.Node, string) {
		path := filepath.Join(dir, machine)
		n := testenv.NewGlimpseFromFile(t, path+"/glimpse.yaml", path+"/data", testenv.FreeAddress(t), testenv.FreeAddress(t))
		return n, fmt.Sprintf(" --set listen.api=%s --set listen.ops=%s --set listen.peer=%s --set listen.gossip=%s"+
			" --set limits.shutdown_delay=0s --set cache.disk.size=0", n.API, n.Ops, testenv.FreeAddress(t), testenv.FreeAddress(t))
	}
	other, otherFlags := prepare("other")
	original, originalFlags := prepare("original")
	clone, cloneFlags := prepare("clone")
	nodes := []*testenv.Node{other, original, clone}
	wantCommand(t, "cluster invite n1 n2 --config source.yaml", 0, "")
	wantCommand(t, joinLine("n1.invitation", "other")+otherFlags, 0, "")
	wantCommand(t, joinLine("n2.invitation", "original")+originalFlags, 0, "")
	other.Start()
	original.Start()
	testkit.WaitUntil(t, "the cluster is complete", func() bool { return testenv.CheckCluster(other, original) == nil })

	testkit.Must(t, os.CopyFS("clone", os.DirFS("original")))
	text, err := os.ReadFile("clone/glimpse.yaml")
	testkit.Must(t, err)
	changes := []string{filepath.Join(dir, "original"), filepath.Join(dir, "clone")}
	for i, flag := range strings.Fields(originalFlags) {
		if key, address, _ := strings.Cut(flag, "="); strings.HasPrefix(key, "listen.") {
			changes = append(changes, address, strings.TrimPrefix(strings.Fields(cloneFlags)[i], key+"="))
		}
	}
	testkit.Must(t, os.WriteFile("clone/glimpse.yaml", []byte(strings.NewReplacer(changes...).Replace(string(text))), 0o600))
	clone.Start()
	for _, n := range nodes {
		testkit.Eventually(t, func() (bool, string) {
			_, out, errs := runCommand("cluster", "status", "--at", n.Ops)
			return strings.Contains(out, "several machines run with the id of node n2"), out + errs
		})
	}
	findings := func(n *testenv.Node) []diagnosis.Problem {
		var r doctorOutput
		_, out, _ := runCommand("doctor", "--json", "--at", n.Ops)
		testkit.Must(t, json.Unmarshal([]byte(out), &r))
		return r.Findings
	}
	testkit.WaitUntil(t, "the doctor has the remedy", func() bool {
		return slices.ContainsFunc(findings(other), func(p diagnosis.Problem) bool {
			return p.Kind == diagnosis.SameID && strings.Contains(p.Remedy, "join --force")
		})
	})

	clone.Stop()
	original.Stop()
	original.Start()
	testkit.Must(t, os.Remove("clone/data/node-id"))
	wantCommand(t, "cluster invite n3 --config source.yaml", 0, "")
	wantCommand(t, joinLine("n3.invitation", "clone")+cloneFlags+" --force", 0, "start the node")
	clone.Start()
	testkit.WaitUntil(t, "the cluster has three nodes", func() bool { return testenv.CheckCluster(nodes...) == nil })
	testkit.Eventually(t, func() (bool, string) {
		found := findings(clone)
		return len(found) == 0, fmt.Sprint(found)
	})
}
