package main

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func newTestResults() results {
	ratio := func(name string, n, goal float64) value { return value{Name: name, Number: n, Goal: goal} }
	return results{
		{
			Name: "warm", Measured: "today", Meaning: "Clients download.", Reason: "The disk is slow.", Configs: []config{{"nginx", "\nworkers 2;"}},
			Comparisons: []comparison{{Unit: "GiB", Variants: []variantResult{
				{Name: "nginx", Rate: 4, CPU: 0.2, Wall: ratio("wall", 1, noGoal), CPURatio: ratio("cpu", 1, noGoal)},
				{Name: "disk <tier>", Rate: 6, CPU: 0.3, Wall: ratio("wall", 0.65, 0.7), CPURatio: ratio("cpu", 1.5, 0.75)},
				{Name: "memory tier", Rate: 8, CPU: 0.2, Wall: ratio("wall", 0.5, 0.6), CPURatio: ratio("cpu", 0.8, noGoal)},
			}}},
		},
		{Name: "memory", Meaning: "Clients read.", Reason: "Not shown.", Values: []value{
			{Name: "failed requests", Goal: 0},
			{Name: "record read, p50", Unit: "ms", Number: 6, Goal: 20},
			{Name: "requests", Unit: "/s", Number: 30_000, Goal: 20_000, AtLeast: true},
		}},
	}
}

func TestPageShowsGoalsAndCharts(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "docs")
	if d := os.Getenv("BENCH_PAGE"); d != "" { // to look at it
		dir = d
	}
	all := newTestResults()
	again := *all[1]
	again.Err = errors.New("no disk")
	former := workloadResult{Name: "warm", Meaning: "Former text."}
	programs := [][]program{{{"Glance", "33.0.0"}, {"nginx", "1.18.0"}}, {{"nginx", "1.22.1"}}}
	for i, fresh := range []results{{&former, all[1]}, {all[0], &again}} { // two runs
		if _, err := updatePage(dir, programs[i], fresh); err != nil {
			t.Fatal(err)
		}
	}
	text := readText(filepath.Join(dir, "benchmarks.md"))
	for _, want := range []string{
		"Glance 33.0.0, nginx 1.22.1", "**Goals: 5 met, 1 missed.**", "Measured: today.",
		"missed goals: [warm](#warm).", "wall 0.7: met, cpu 0.75: missed (1.5)",
		"**Why goals are missed:** The disk is slow.", "](benchmarks/warm.svg)", "Clients read.",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in %s", want, text)
		}
	}
	if strings.Contains(text, "Not shown.") || strings.Contains(text, "Former text.") {
		t.Error("the page explains met goals, or shows former results")
	}
	if strings.Contains(text, "memory.txt") || !strings.Contains(text, "warm.txt") {
		t.Error("the page must link to a configuration only if there is one")
	}
	charts, err := filepath.Glob(filepath.Join(dir, "benchmarks", "*.svg"))
	if err != nil || len(charts) != 2 {
		t.Fatalf("charts: %v, %v; want memory.svg and warm.svg", charts, err)
	}
	for _, name := range charts {
		for d := xml.NewDecoder(strings.NewReader(readText(name))); ; {
			if _, err := d.Token(); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(name, err)
			}
		}
	}
	if c := readText(filepath.Join(dir, "benchmarks", "warm.txt")); !strings.Contains(c, "workers 2;") {
		t.Errorf("the configuration is %q", c)
	}
	if svg := readText(charts[1]); !strings.Contains(svg, `class="missed"`) || !strings.Contains(svg, "cpu 1.5, goal 0.75: missed") {
		t.Errorf("the chart does not show the missed goal: %s", svg)
	}
}

func TestChartOfManyValuesShowsTheWorst(t *testing.T) {
	r := &workloadResult{Name: "lists"}
	for i := range 50 {
		r.Values = append(r.Values, value{Name: fmt.Sprint("query ", i), Number: float64(i), Goal: 10, Unit: "ms"})
	}
	c := newChart(r)
	if bars := c.Sections[0].Bars; len(bars) != mostValues || !strings.HasPrefix(bars[0].Text, "49 ms") || r.Values[0].Name != "query 0" {
		t.Errorf("%+v", bars)
	}
}
