package imageapi

import (
	"fmt"
	"strings"
	"testing"
)

func TestNamePatterns(t *testing.T) {
	for _, c := range []struct {
		patterns, name string
		want           bool
	}{
		{"deb*", "debian/13\n", true},
		{"deb*", "a deb", false},
		{"a?c.", "abc.", true},
		{"a?c.", "abcd", false},
		{"*", "", true},
		{"a b", "b", true},
		{"a b", "ab", false},
		{`a\*`, `a\b`, true},
		{"\xff", "a", false},
	} {
		if got := NamePattern(strings.Fields(c.patterns)...).MatchString(c.name); got != c.want {
			t.Errorf("%q, %q: %v", c.patterns, c.name, got)
		}
	}
}

func TestVisibleAndExactNamesComeFirst(t *testing.T) {
	exact, similar, hidden := Candidate{ID: "1", Name: "a"}, Candidate{ID: "2", Name: "A"}, Candidate{ID: "3", Name: "a", Hidden: true}
	for want, all := range map[string][]Candidate{"1": {similar, hidden, exact}, "2": {hidden, similar}, "3": {hidden}} {
		if id, err := Choose("a", all); id != want || err != nil {
			t.Errorf("%v: %s, %v", all, id, err)
		}
	}
}

func TestAmbiguousNameListsTheNewestCandidates(t *testing.T) {
	var all []Candidate
	for i := range maxCandidateLines + 3 {
		all = append(all, Candidate{ID: fmt.Sprint("id", i), Name: "a", Owner: "x\ny", Created: fmt.Sprint(2000 + i)})
	}
	_, err := Choose("a", all)
	lines := strings.Split(err.Error(), "\n")
	if CodeOf(err) != Usage || len(lines) != maxCandidateLines+2 || !strings.Contains(lines[1], "id22") || lines[21] != "  and 3 more" {
		t.Error(err)
	}
}
