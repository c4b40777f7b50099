package compat

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// difference is an entry of testdata/differences.txt.
type difference struct {
	line    int
	pattern *regexp.Regexp
	used    bool // an entry that is never used must be removed
}

// readDifferences reads a file of regular expressions. The comment above each entry is its
// reason.
func readDifferences(file string) (all []*difference, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	reason, n := false, 0
	for line := range strings.Lines(string(text)) {
		n++
		line = strings.TrimSpace(line)
		switch {
		case line == "":
			reason = false
		case strings.HasPrefix(line, "#"):
			reason = true
		case !reason:
			return nil, fmt.Errorf("%s:%d: write the reason in a comment above the entry", file, n)
		default:
			text, sometimes := strings.CutPrefix(line, "sometimes ")
			p, err := regexp.Compile(text)
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w", file, n, err)
			}
			all = append(all, &difference{line: n, pattern: p, used: sometimes})
		}
	}
	return all, nil
}

// allows reports whether an entry matches, and marks all entries that match as used.
func allows(all []*difference, text string) (ok bool) {
	for _, d := range all {
		if d.pattern.MatchString(text) {
			d.used, ok = true, true
		}
	}
	return ok
}

func TestDifferenceWithoutReasonIsRefused(t *testing.T) {
	file := t.TempDir() + "/differences.txt"
	for text, want := range map[string]int{"# reason\na\nb\n": 2, "# reason\n\na\n": -1, "a\n": -1, "# reason\n(\n": -1} {
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		if all, err := readDifferences(file); (err == nil) != (want >= 0) || err == nil && len(all) != want {
			t.Errorf("%q: %d entries, %v", text, len(all), err)
		}
	}
}
