package node

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// Operators find every metric in docs/metrics.md.
func TestMetricsAreDocumented(t *testing.T) {
	docs, err := os.ReadFile("../../../docs/metrics.md")
	testkit.Must(t, err)
	sources, err := filepath.Glob("*.go")
	testkit.Must(t, err)
	metric := regexp.MustCompile(`"(glimpse_[a-z_]+)"`)
	names := map[string]bool{}
	for _, source := range sources {
		if strings.HasSuffix(source, "_test.go") { // tests also name properties of images, which have the same prefix
			continue
		}
		b, err := os.ReadFile(source)
		testkit.Must(t, err)
		for _, m := range metric.FindAllStringSubmatch(string(b), -1) {
			names[m[1]] = true
		}
	}
	if len(names) < 30 {
		t.Fatalf("only %d metrics were found", len(names))
	}
	for name := range names {
		if !strings.Contains(string(docs), "`"+name) {
			t.Errorf("%s is missing in docs/metrics.md", name)
		}
	}
}
