package archtest

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// maxPageWords keeps each page to one topic. Split a longer page instead of squeezing its sentences.
const maxPageWords = 2_000

// manual returns README.md and the pages in docs, by their paths in the repository.
func manual(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for page, text := range documents(t) {
		if name := strings.TrimPrefix(page, root+"/"); name == "README.md" || filepath.Dir(name) == "docs" {
			pages[name] = text
		}
	}
	if pages["README.md"] == "" || pages["docs/README.md"] == "" {
		t.Fatalf("the manual has only the pages %q", slices.Sorted(maps.Keys(pages)))
	}
	return pages
}

func TestPagesStayShort(t *testing.T) {
	pages := manual(t)
	delete(pages, "docs/keys.md") // generated, and only for looking up
	for page, text := range pages {
		n := len(strings.Fields(text))
		if n > maxPageWords {
			t.Errorf("%s has %d words, %d too many: split the page, or cut a repetition", page, n, n-maxPageWords)
		}
	}
}

var (
	changelogVersion = regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)`)
	measuredVersion  = regexp.MustCompile(`<!--=[a-z0-9-]+/version-->[0-9.]+`)
	// dottedNumber matches a whole number with its dots, so that no part of an IP address counts as a version.
	dottedNumber = regexp.MustCompile(`\d+(?:\.\d+)+`)
)

// The manual describes one version. A figure names the version that was measured.
func TestOnlyUpgradePageNamesVersions(t *testing.T) {
	var versions []string
	for _, m := range changelogVersion.FindAllStringSubmatch(documents(t)[filepath.Join(root, "CHANGELOG.md")], -1) {
		versions = append(versions, m[1])
	}
	if len(versions) == 0 {
		t.Fatal("CHANGELOG.md names no version")
	}
	for page, text := range manual(t) {
		if page == "docs/upgrading.md" || page == "docs/benchmarks.md" {
			continue
		}
		for i, line := range strings.Split(text, "\n") {
			for _, number := range dottedNumber.FindAllString(measuredVersion.ReplaceAllString(line, ""), -1) {
				if slices.Contains(versions, number) {
					t.Errorf("%s:%d names the version %s: move the statement to docs/upgrading.md or CHANGELOG.md", page, i+1, number)
				}
			}
		}
	}
}
