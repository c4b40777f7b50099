package diagnosis

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// The tests of cmd/packages/monitoring check the alerts and the runbook.
func TestEachKindHasOneCompleteEntry(t *testing.T) {
	var declared, listed []string
	files, err := filepath.Glob("*.go")
	testkit.Must(t, err)
	for _, file := range files {
		source, err := os.ReadFile(file)
		testkit.Must(t, err)
		for _, m := range regexp.MustCompile(`\sKind += "(\w+)"`).FindAllSubmatch(source, -1) {
			declared = append(declared, string(m[1]))
		}
	}
	for _, e := range Table {
		listed = append(listed, string(e.Kind))
		switch {
		case e.Level.Number() < 0:
			t.Errorf("%s has no level", e.Kind)
		case e.Level == Failing && !strings.HasPrefix(e.Headline, Nodes):
			t.Errorf("the summary for %s would say that the nodes work", e.Kind)
		case e.Level == Attention && e.Headline == "" && e.Scope != InStatus:
			t.Errorf("%s has no headline", e.Kind)
		}
	}
	slices.Sort(declared)
	slices.Sort(listed)
	if !slices.Equal(declared, listed) {
		t.Errorf("the kinds are\n%s\nand Table has\n%s", declared, listed)
	}
}
