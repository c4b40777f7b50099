package main

import (
	"encoding/xml"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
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

func TestPageForDevelopersShowsGoals(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "docs")
	all := newTestResults()
	former := workloadResult{Name: "warm", Meaning: "Former text."}
	programs := [][]program{{{"Glance", "33.0.0"}, {"nginx", "1.18.0"}}, {{"nginx", "1.22.1"}}}
	for i, fresh := range []results{{&former, all[1]}, {all[0]}} { // two runs
		if _, err := updatePage(dir, programs[i], fresh); err != nil {
			t.Fatal(err)
		}
	}
	text := readText(filepath.Join(dir, "../bench/README.md"))
	for _, want := range []string{
		"Glance 33.0.0, nginx 1.22.1", "**Goals: 5 met, 1 missed.**", "Measured: today.",
		"missed goals: [warm](#warm).", "wall 0.7: met, cpu 0.75: missed (1.5)",
		"**Why goals are missed:** The disk is slow.", "](../docs/benchmarks/warm.txt)", "Clients read.",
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
	if c := readText(filepath.Join(dir, "benchmarks", "warm.txt")); !strings.Contains(c, "workers 2;") {
		t.Errorf("the configuration is %q", c)
	}
}

func TestChartShowsGlimpseBesideItsPeer(t *testing.T) {
	all := (&page{Results: newTestResults()}).figures()
	c := chart{"warm.svg", "Downloads", []barGroup{{"8 GiB", "s", []bar{
		{"nginx", "warm/nginx/seconds*8", 0}, {"<memory>", "warm/memory-tier/seconds*8", 0.4},
	}}}}
	svg, _, err := c.draw(all)
	testkit.Must(t, err)
	type rect struct {
		Class string `xml:"class,attr"`
		Width int    `xml:"width,attr"`
	}
	var got struct {
		Bars  []rect   `xml:"g>rect"`
		Texts []string `xml:"g>text"`
	}
	testkit.Must(t, xml.Unmarshal([]byte(svg), &got))
	if !slices.Equal(got.Bars, []rect{{"peer", longestBar}, {"glimpse", longestBar / 2}}) ||
		!slices.Equal(got.Texts, []string{"8 GiB", "nginx", "2 s", "<memory>", "1 s (limit: 0.4 s)"}) {
		t.Errorf("%+v", got)
	}
	if mark := `class="limit" transform="translate(78)"`; strings.Count(svg, `class="limit"`) != 1 || !strings.Contains(svg, mark) {
		t.Errorf("the chart lacks %s:\n%s", mark, svg)
	}
	c.Groups[0].Bars[0].Figure = "warm/gone"
	if svg, missing, _ := c.draw(all); svg != "" || !slices.Equal(missing, []string{"warm/gone"}) {
		t.Errorf("without a result, the chart is %q, and %q are missing", svg, missing)
	}
}
