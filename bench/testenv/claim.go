package testenv

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// glanceDatabases has the databases on which a Glance has started, until a node has claimed them.
var glanceDatabases sync.Map

// nameInTest is the same for all addresses of a database, and in all subtests.
func nameInTest(t testing.TB, dsn string) string {
	test, _, _ := strings.Cut(t.Name(), "/")
	address, _, _ := strings.Cut(dsn, "?")
	return test + " " + path.Base(address)
}

func noteGlanceDatabase(t testing.TB, dsn string) {
	name := nameInTest(t, dsn)
	glanceDatabases.Store(name, true)
	t.Cleanup(func() { glanceDatabases.Delete(name) })
}

// claimFromGlance takes the step of docs/adopting.md that follows the start of the first node beside a Glance.
// Trials, released versions and nodes whose file names the database are left to the test.
func (n *Node) claimFromGlance() {
	n.t.Helper()
	if slices.Contains(n.sets, "trial=true") || !strings.Contains(n.bin, binaryFolder) {
		return
	}
	for _, set := range slices.Backward(n.sets) {
		if dsn, ok := strings.CutPrefix(set, "registry.url="); ok {
			if _, isNew := glanceDatabases.LoadAndDelete(nameInTest(n.t, dsn)); isNew {
				n.Claim()
			}
			return
		}
	}
}

// Claim runs glimpse db claim with the configuration of the node, and returns its output.
func (n *Node) Claim() string {
	n.t.Helper()
	var out []byte
	err := n.runIn(func() (err error) {
		cmd := exec.CommandContext(n.t.Context(), program(n.t, n.bin), append([]string{"db", "claim"}, n.Args()...)...)
		cmd.Env = Environ()
		out, err = cmd.CombinedOutput()
		return err
	})
	if err != nil {
		n.t.Fatalf("db claim: %v: %s", err, out)
	}
	return string(out)
}
