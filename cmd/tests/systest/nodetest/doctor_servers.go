//go:build servers

package nodetest

import (
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// Mistake is a change of sound settings, and a part of the finding that it must cause.
type Mistake struct {
	Text string
	Sets []string
}

// ExamineMistakes runs the doctor on a node with the sound settings, and on one with each mistake.
func ExamineMistakes(t *testing.T, start func(testing.TB, ...string) *testenv.Node, sound []string, mistakes ...Mistake) {
	t.Helper()
	for _, m := range append([]Mistake{{Text: "no findings"}}, mistakes...) {
		n := start(t, slices.Concat([]string{"cache.memory.size=512MiB", "cache.disk.size=0"}, sound, m.Sets)...)
		out, ok := RunOnNode(t, n, "doctor")
		if n.IsRunning() {
			n.Stop()
		}
		if ok != (m.Sets == nil) || !strings.Contains(out, m.Text) || strings.Contains(out, "s3cret") {
			t.Errorf("%q: want %q, and no secret", m.Sets, m.Text)
		}
		t.Logf("%q:\n%s", m.Sets, out)
	}
}
