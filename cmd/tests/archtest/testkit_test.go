package archtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// shortLimit finds a duration that a busy machine can reach. A limit that is part of an assertion needs a named constant.
const shortLimit = `([\d* ]*time\.Second|time\.Minute)`

// inTestkit finds what a test takes from package testkit instead of writing it again.
var inTestkit = map[string]*regexp.Regexp{
	"testkit.Must":       regexp.MustCompile(`(?m)^func must\(`),
	"testkit.WaitUntil":  regexp.MustCompile(`(?m)^func (waitUntil|waitFor|eventually)\(t \S+ what string`),
	"testkit.Eventually": regexp.MustCompile(`for \w+ := time\.Now\(\)\.Add\(` + shortLimit + `\); [;!]`),
	"testkit.WaitLimit":  regexp.MustCompile(`Deadline\(time\.Now\(\)\.Add\(` + shortLimit),
	"testkit.Property":   regexp.MustCompile(`\brapid\.(Check|MakeCheck)\(`),
}

// freshSeed finds the functions of math/rand that draw a new seed in each run.
var freshSeed = regexp.MustCompile(`[^.\w]rand\.(N|(Int|Uint)(32|64)?N|Uint(32|64)?|Int(32|64)|Float(32|64)|Perm|Shuffle)\(`)

func TestTestsShareToolsAndSeeds(t *testing.T) {
	testkit.Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !isTestCode(path) {
			return err
		}
		text, err := os.ReadFile(path)
		for tool, pattern := range inTestkit {
			if found := pattern.Find(text); found != nil {
				t.Errorf("%s has %q: use %s", path, found, tool)
			}
		}
		if found := freshSeed.Find(text); found != nil && !strings.HasSuffix(path, "_long_test.go") {
			t.Errorf("%s has %q, which draws a new seed: use testkit.Rand or testkit.Bytes", path, found[1:])
		}
		return err
	}))
}
