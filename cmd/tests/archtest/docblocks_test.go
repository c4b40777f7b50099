package archtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// blockMark matches the mark of a code block for testenv.DocBlocks. The groups are its name, and its language if a block follows.
var blockMark = regexp.MustCompile("<!-- test: (.*?) -->(?:\n *```(\\w+))?")

// A test uses a block if one file reads the blocks of that language, and contains the name as a string.
func TestEachMarkedBlockIsUsedByTest(t *testing.T) {
	var readers []string
	testkit.Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") {
			return err
		}
		text, err := os.ReadFile(path)
		if strings.Contains(string(text), "DocBlocks(") {
			readers = append(readers, string(text))
		}
		return err
	}))
	seen := map[[2]string]bool{}
	for page, text := range documents(t) {
		for _, m := range blockMark.FindAllStringSubmatch(text, -1) {
			name, language := m[1], m[2]
			if seen[[2]string{name, language}] {
				t.Errorf("%s: another %s block has the name %s, so tests get only one of them", page, language, name)
			}
			seen[[2]string{name, language}] = true
			if !slices.ContainsFunc(readers, func(source string) bool {
				return strings.Contains(source, `DocBlocks(t, "`+language+`")`) && strings.Contains(source, `"`+name+`"`)
			}) {
				t.Errorf("%s: no test uses the %s block %s", page, language, name)
			}
		}
	}
	if len(seen) == 0 {
		t.Error("the documents have no marked block")
	}
}
