package systest

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Each node has a new data folder, as in a container.
func TestSuccessorDeletesAfterStopOrClaim(t *testing.T) {
	t.Parallel()
	sets := []string{
		"registry.url=sqlite:" + filepath.Join(t.TempDir(), "registry.db"), "stores.main.path=" + t.TempDir(), "stores.main.shared=true",
	}
	run := func(n *testenv.Node, args ...string) string {
		return testenv.Run(t, nil, testenv.Binary(t), append(args, n.Args()...)...)
	}
	elsewhere := testenv.NewGlimpse(t, sets...)
	run(elsewhere, "db", "sync")
	run(elsewhere, "store", "check")
	run(elsewhere, "store", "clean")
	testenv.Glimpse(t, sets...).Stop()

	n := testenv.Glimpse(t, sets...)
	testkit.Must(t, runService(t, n, "reaper"))
	if out := run(elsewhere, "db", "check"); strings.Contains(out, "claim") {
		t.Errorf("db check without a pause: %s", out)
	}
	n.Kill()

	n = testenv.Glimpse(t, sets...)
	if err := runService(t, n, "reaper"); err == nil || !strings.Contains(err.Error(), "glimpse db claim") {
		t.Errorf("the reaper after a crash: %v", err)
	}
	if out := run(elsewhere, "db", "check"); !strings.Contains(out, "glimpse db claim") {
		t.Errorf("db check during the pause: %s", out)
	}
	run(elsewhere, "db", "claim")
	testkit.Must(t, runService(t, n, "reaper"))
}
