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
	if out := run(elsewhere, "db", "check"); strings.Contains(out, "No stored data is deleted") {
		t.Errorf("db check without a pause: %s", out)
	}
	n.Kill()

	n = testenv.Glimpse(t, sets...)
	advisesSafely := func(text string) bool {
		return strings.Contains(text, "Copies of the database") && !strings.Contains(text, "db claim")
	}
	if err := runService(t, n, "reaper"); err == nil || !advisesSafely(err.Error()) {
		t.Errorf("the reaper after a crash: %v", err)
	}
	if out := run(elsewhere, "db", "check"); !advisesSafely(out) {
		t.Errorf("db check during the pause: %s", out)
	}
	run(elsewhere, "db", "claim")
	testkit.Must(t, runService(t, n, "reaper"))
}
