package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// A package or a type above these sizes has more than one job.
const (
	maxLines   = 9500
	maxMethods = 280
)

var receiverType = regexp.MustCompile(`(?m)^func \((?:\w+ )?\*?(\w+)`)

func TestPackagesAndTypesStaySmall(t *testing.T) {
	for _, p := range packages(t) {
		files, err := filepath.Glob(filepath.Join(root, strings.TrimPrefix(p.ImportPath, module), "*.go"))
		testkit.Must(t, err)
		lines, methods := 0, map[string]int{}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			text, err := os.ReadFile(file)
			testkit.Must(t, err)
			lines += strings.Count(string(text), "\n")
			for _, m := range receiverType.FindAllSubmatch(text, -1) {
				methods[string(m[1])]++
			}
		}
		if lines > maxLines {
			t.Errorf("%s has %d lines, more than %d: give one of its jobs a package", p.ImportPath, lines, maxLines)
		}
		for name, count := range methods {
			if count > maxMethods {
				t.Errorf("%s.%s has %d methods, more than %d: give one of its jobs a type", p.ImportPath, name, count, maxMethods)
			}
		}
	}
}
