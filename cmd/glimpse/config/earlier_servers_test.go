//go:build servers

package config

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// commentedKey matches a key in the comments of an example file.
var commentedKey = regexp.MustCompile(`(?m)^( +)# ( *[a-z0-9_]+:(?: |$))`)

// The example file of a version has all its keys, with their defaults.
func TestExamplesOfEarlierVersionsKeepTheirMeaning(t *testing.T) {
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	describe := func(text string) []string {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(file, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Split(c.Describe(), "\n")
	}
	defaults := describe("")
	for commit, changed := range map[string][]string{
		"cfd601bd": {"        shared: false"},
		"943ad5ed": {"        shared: false"},
		"61ea3f5f": {"        shared: false"},
		"d624f529": {"        shared: false"},
		"1be9a3f3": {"        shared: false"},
		"f6c6250a": {"        shared: false"},
		"5a96a975": {"        shared: false"},
		"6a90564":  {"        shared: false"},
		"2512499":  {"node.weight: 0", "import.methods: []", "        shared: false"},
	} {
		text, err := exec.CommandContext(t.Context(), "git", "show", commit+":glimpse.example.yaml").Output()
		if err != nil {
			t.Skipf("the history of the project is missing: %v", err)
		}
		differs := slices.DeleteFunc(describe(string(text)), func(line string) bool { return slices.Contains(defaults, line) })
		if !slices.Equal(differs, changed) {
			t.Errorf("%s: these values are not the defaults: %q", commit, differs)
		}
		before, stores, _ := strings.Cut(string(text), "\nstores:")
		stores, after, _ := strings.Cut(stores, "\ncache:")
		stores = strings.ReplaceAll(commentedKey.ReplaceAllString(stores, "$1$2"), `_key: ""`, "_key: x")
		describe(before + "\nstores:" + stores + "\ncache:" + after)
	}
}
