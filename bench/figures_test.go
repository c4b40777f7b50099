package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestFiguresFollowTheResults(t *testing.T) {
	p := page{Programs: []program{{"Glance", "33.0.0"}}, Results: newTestResults()}
	p.Results[0].Measured = "today, glimpse 1.2.30~2027.g1, 16 cores, 1 GiB"
	for name, want := range map[string]string{
		"warm/disk-tier/rate": "6", "warm/disk-tier/cpu*2.5": "0.75", "warm/memory-tier/speedup": "2",
		"warm/memory-tier/seconds*4": "0.5", "warm/memory-tier/wall": "0.5",
		"memory/record-read-p50": "6 ms", "memory/failed-requests": "0", "warm/cores": "16", "version/glance": "33.0.0", "warm/gone": notMeasured,
		"warm/version": "1.2.30",
	} {
		quote := func(figure string) string { return strings.Repeat("It is <!--="+name+"-->"+figure+"<!--/-->. ", 2) }
		got, missing := fillFigures(quote("99 s"), p.figures())
		if got != quote(want) || slices.Contains(missing, name) != (want == notMeasured) {
			t.Errorf("got %q, missing %q; want %q", got, missing, quote(want))
		}
	}
}

// Markdown takes a line that begins with a comment for HTML, and does not format it.
var figureAtStart = regexp.MustCompile(`(?m)^\s*(?:[-*] |\d+\. )?<!--=.*`)

func TestDocumentsHaveTheStoredResults(t *testing.T) {
	root := t.TempDir()
	testkit.Must(t, os.CopyFS(filepath.Join(root, "docs"), os.DirFS("../docs")))
	testkit.Must(t, os.WriteFile(filepath.Join(root, "README.md"), []byte(readText("../README.md")), 0o600))
	missing, err := updatePage(filepath.Join(root, "docs"), nil, nil)
	testkit.Must(t, err)
	for _, figure := range missing {
		t.Errorf("%s has no result. If its row has a new name, correct the figure", strings.TrimPrefix(figure, root))
	}
	quotes := 0
	for _, pattern := range []string{"README.md", "bench/README.md", "docs/*.md", "docs/benchmarks/*"} {
		files, err := filepath.Glob("../" + pattern)
		testkit.Must(t, err)
		for _, name := range files {
			text := readText(name)
			if text == "" || text != readText(filepath.Join(root, "bench", name)) {
				t.Errorf("%s is empty, or differs from the results. Run: go run ./bench -run '^$' -page docs", name)
			}
			found := figureInText.FindAllStringSubmatch(text, -1)
			if len(found) != strings.Count(text, "<!--=") {
				t.Errorf("%s has a figure in a wrong form", name)
			}
			if line := figureAtStart.FindString(text); line != "" {
				t.Errorf("%s: a line begins with a figure: %s", name, line)
			}
			quotes += len(found)
		}
	}
	if quotes == 0 {
		t.Error("the documents quote no figure")
	}
}
