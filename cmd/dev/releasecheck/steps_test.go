package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	return string(text)
}

func TestPartsAreComplete(t *testing.T) {
	var got []string
	for _, s := range inParts(3, "a", "run %s") {
		got = append(got, s.name+": "+s.command)
	}
	if !slices.Equal(got, []string{"a-1: run 1/3", "a-2: run 2/3", "a-3: run 3/3"}) {
		t.Error(got)
	}
}

// A test that one command leaves out is the only test of another step.
func TestStepsLeaveOutNoTest(t *testing.T) {
	makefile := readText(t, "../../../Makefile")
	var commands string
	names := map[string]bool{}
	for _, s := range allSteps() {
		if names[s.name] {
			t.Errorf("two steps have the name %s", s.name)
		}
		names[s.name] = true
		words := strings.Fields(s.command)
		recipe := regexp.MustCompile(`(?m)^` + words[1] + `:.*\n(\t.*\n)+`).FindString(makefile)
		if recipe == "" {
			t.Errorf("%s: the Makefile has no target %s", s.name, words[1])
		}
		if len(words) > 2 {
			if variable, _, _ := strings.Cut(words[2], "="); !strings.Contains(recipe, "$("+variable+")") {
				t.Errorf("%s: the target ignores %s", s.name, variable)
			}
		}
		if strings.Contains(recipe, "go test") {
			t.Errorf("%s: go test succeeds if it skips a test. Use testreport", s.name)
		}
		commands += s.command + "\n" + recipe
	}
	excepted := regexp.MustCompile(`-except ([\w,]+)`).FindAllStringSubmatch(commands, -1)
	if len(excepted) == 0 {
		t.Error("no command has the flag -except: this test is out of date")
	}
	for _, m := range excepted {
		for test := range strings.SplitSeq(m[1], ",") {
			if !regexp.MustCompile(`-only ` + test + `\b`).MatchString(commands) {
				t.Errorf("no step runs %s", test)
			}
		}
	}
}
