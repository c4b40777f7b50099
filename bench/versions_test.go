package main

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// storedRuns returns, for each workload, when, with which version and on which machine it was measured.
func storedRuns(t *testing.T) map[string]string {
	t.Helper()
	var p page
	testkit.Must(t, readJSON("../docs/benchmarks/results.json", &p))
	runs := map[string]string{}
	for _, r := range p.Results {
		runs[r.Name] = r.Measured
	}
	return runs
}

// quotedWorkloads returns the workloads whose results a text quotes or shows in a chart, and those whose version
// the text names.
func quotedWorkloads(text string) (quoted, named []string) {
	var names []string
	for _, m := range figureInText.FindAllStringSubmatch(text, -1) {
		names = append(names, m[1])
	}
	for _, c := range charts {
		if !strings.Contains(text, "benchmarks/"+c.File) {
			continue
		}
		for _, g := range c.Groups {
			for _, b := range g.Bars {
				names = append(names, b.Figure)
			}
		}
	}
	for _, name := range names {
		workload, row, _ := strings.Cut(name, "/")
		if row == "version" {
			named = append(named, workload)
		} else if workload != "version" && row != "cores" {
			quoted = append(quoted, workload)
		}
	}
	slices.Sort(quoted)
	return slices.Compact(quoted), named
}

func TestSectionsNameTheVersionsOfTheirFigures(t *testing.T) {
	runs := storedRuns(t)
	pages, err := filepath.Glob("../docs/*.md")
	testkit.Must(t, err)
	for _, name := range append(pages, "../README.md") {
		for _, section := range regexp.MustCompile(`(?m)^#+ `).Split(readText(name), -1) {
			heading, _, _ := strings.Cut(section, "\n")
			quoted, named := quotedWorkloads(section)
			for _, workload := range quoted {
				version := versionOf(runs[workload])
				if !slices.ContainsFunc(named, func(w string) bool { return versionOf(runs[w]) == version }) {
					t.Errorf("%s, %s: %s is from %s. Quote %[3]s/version too", name, heading, workload, version)
				}
			}
		}
	}
}

func TestTableOfReadmeComesFromOneRun(t *testing.T) {
	runs := storedRuns(t)
	rows := regexp.MustCompile(`(?m)^\|.*`).FindAllString(readText("../README.md"), -1)
	quoted, _ := quotedWorkloads(strings.Join(rows, "\n"))
	if len(quoted) == 0 {
		t.Fatal("the table quotes no result")
	}
	for _, workload := range quoted {
		if runs[workload] != runs[quoted[0]] {
			t.Errorf("%s is from %q, but %s from %q. Run: make bench BENCH=\"-run '%s'\"",
				workload, runs[workload], quoted[0], runs[quoted[0]], patternOf(quoted))
		}
	}
}
