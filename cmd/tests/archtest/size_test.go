package archtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// A package above this size has more than one job.
const maxLines = 9500

func TestPackagesStaySmall(t *testing.T) {
	for _, p := range packages(t) {
		files, err := filepath.Glob(filepath.Join(root, strings.TrimPrefix(p.ImportPath, module), "*.go"))
		testkit.Must(t, err)
		lines := 0
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			text, err := os.ReadFile(file)
			testkit.Must(t, err)
			lines += strings.Count(string(text), "\n")
		}
		if lines > maxLines {
			t.Errorf("%s has %d lines, more than %d: give one of its jobs a package", p.ImportPath, lines, maxLines)
		}
	}
}
