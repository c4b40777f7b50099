package main

import (
	"context"
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestOnlyLossesBeyondTheNoiseAreWorse(t *testing.T) {
	type rounds = []float64
	for name, c := range map[string]struct {
		released, current rounds
		atLeast           bool
		want              string
	}{
		"slower":                 {rounds{10, 10.2, 9.9}, rounds{11, 11.3, 11}, false, "worse"},
		"faster":                 {rounds{11, 11.3, 11}, rounds{10, 10.2, 9.9}, false, ""},
		"lower rate":             {rounds{11, 11.3, 11}, rounds{10, 10.2, 9.9}, true, "worse"},
		"higher rate":            {rounds{10, 10.2, 9.9}, rounds{11, 11.3, 11}, true, ""},
		"a little slower":        {rounds{10, 10, 10}, rounds{10.4, 10.4, 10.4}, false, ""},
		"better in one round":    {rounds{10, 12, 10}, rounds{11.5, 11, 11.5}, false, ""},
		"within the noise":       {rounds{10, 14, 8}, rounds{11, 15, 9}, false, "maybe worse"},
		"too few rounds":         {rounds{10, 10}, rounds{12, 12}, false, "maybe worse"},
		"outlier of the release": {rounds{10, 30, 10}, rounds{20, 20, 20}, false, "maybe worse"},
		"new failures":           {rounds{0, 0, 0}, rounds{2, 1, 2}, false, "worse"},
		"no failures":            {rounds{0, 0, 0}, rounds{0, 0, 0}, false, ""},
		"below zero":             {rounds{-10, -10, -10}, rounds{-9.9, -9.9, -9.9}, false, ""},
	} {
		if got := (series{AtLeast: c.atLeast, Released: c.released, Current: c.current}).Verdict(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

var testReleases = []release{{"0.3.0", "a"}, {"0.4.0", "b"}}

// measureSeconds returns a function for compareReleases, which notes its calls. A version without seconds fails.
func measureSeconds(seconds map[string]float64, calls *[]string) func(release) (*workloadResult, error) {
	return func(r release) (*workloadResult, error) {
		*calls = append(*calls, r.name)
		n, ok := seconds[r.name]
		if !ok {
			return nil, errors.New("unknown key")
		}
		return &workloadResult{
			Comparisons: []comparison{{Unit: "GiB", Variants: []variantResult{{Name: "nginx", Rate: math.NaN(), CPU: math.NaN()}}}},
			Values: []value{
				{Name: "start", Unit: "s", Number: n},
				{Name: "start" + formerSuffix, Number: n},
				{Name: "the disk alone", Number: n, OfPeer: true},
				{Name: "only in " + r.name},
			},
		}, nil
	}
}

func TestVersionsTakeTurnsWhileResultsLookWorse(t *testing.T) {
	var calls []string
	all, err := compareReleases(t.Context(), "warm", testReleases, 4, measureSeconds(map[string]float64{"": 2, "0.3.0": 1, "0.4.0": 2}, &calls))
	testkit.Must(t, err)
	turns := []string{"", "0.3.0", "0.4.0", "0.4.0", "0.3.0", "", "", "0.3.0", "0.4.0", "0.3.0", ""}
	if !slices.Equal(calls, turns) {
		t.Errorf("measured %q, want %q", calls, turns)
	}
	var out strings.Builder
	all.printSummary(&out)
	const want = `
== beside releases
warm, 0.3.0: 1 worse, 0 maybe worse; results: 1, rounds: 4
  worse: start: 2 s (2 to 2), was 1 s (1 to 1)
warm, 0.4.0: 0 worse, 0 maybe worse; results: 1, rounds: 3
`
	if out.String() != want {
		t.Errorf("got %s, want %s", out.String(), want)
	}
}

func TestReleaseWithoutResultsHasAReason(t *testing.T) {
	var calls []string
	measure := measureSeconds(map[string]float64{"": 1, "0.4.0": 1}, &calls)
	for workload, want := range map[string]string{
		"firewall": "can't run: the release lacks direct downloads", "warm": "the release has failed: unknown key",
	} {
		all, err := compareReleases(t.Context(), workload, testReleases, 5, measure)
		if err != nil || all[0].Outcome() != want || all[1].Rounds != leastRounds {
			t.Errorf("%s: %q, %+v, %v", workload, all[0].Outcome(), all[1], err)
		}
	}
	calls = nil
	if _, err := compareReleases(t.Context(), "sites", testReleases, 5, measure); err != nil || len(calls) > 0 {
		t.Errorf("no release can run the workload, but the calls are %q, %v", calls, err)
	}
	if _, err := compareReleases(t.Context(), "warm", testReleases, 5, measureSeconds(nil, &calls)); err == nil {
		t.Error("a failure of this version is no error")
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := compareReleases(interrupted, "warm", testReleases, 5, measure); err == nil {
		t.Error("an interruption counts as a failure of the release")
	}
}

func TestRequirementsNameWorkloads(t *testing.T) {
	for name := range requirements {
		if !slices.ContainsFunc(workloads, func(w workloadKind) bool { return groupOf(w.name) == name }) {
			t.Errorf("there is no workload %s", name)
		}
	}
}

func TestRoundReportsTheErrorOfItsChild(t *testing.T) {
	_, err := measureOnce(t.Context(), io.Discard, options{dir: t.TempDir(), limit: time.Hour}, nil, "fails", release{})
	if err == nil || !strings.HasSuffix(err.Error(), "unknown key a.b") {
		t.Error(err)
	}
}

func TestOtherProgramsAreNotMeasuredBesideReleases(t *testing.T) {
	l := &workload{rounds: 1, binary: "bin/glimpse", beside: "0.4.0"}
	node := &glimpse{binary: l.binary}
	for want, all := range map[bool][]variant{
		true:  {{server: node}, {server: servers{node}}, {server: &stormCluster{}}, {server: &lateHashes{}}, {command: []string{l.binary, "pull"}}},
		false: {{server: &glimpse{base: "http://glance"}}, {server: servers{&process{}}}, {command: []string{"curl"}}},
	} {
		for _, v := range all {
			if l.measures(v) != want {
				t.Errorf("%+v: measured is not %v", v, want)
			}
		}
	}
}

func TestPartsOfAComparisonAddUp(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "docs")
	for _, part := range []struct {
		workload string
		releases []release
		seconds  float64
	}{{"warm", testReleases, 7}, {"firewall", testReleases, 1}, {"warm", testReleases[1:], 3}} {
		measure := measureSeconds(map[string]float64{"": part.seconds, "0.3.0": 1, "0.4.0": 1}, new([]string))
		all, err := compareReleases(t.Context(), part.workload, part.releases, 3, measure)
		testkit.Must(t, err)
		testkit.Must(t, storeReleaseResults(dir, all))
	}
	_, err := updatePage(dir, nil, nil)
	testkit.Must(t, err)
	text := readText(filepath.Join(dir, "../bench/README.md"))
	for _, want := range []string{
		"| firewall | 0.3.0 | can't run: the release lacks direct downloads |",
		"| warm | start | 0.3.0 | 1 s (1 to 1) | 7 s (7 to 7) | worse |\n| warm | start | 0.4.0 | 1 s (1 to 1) | 3 s (3 to 3) | worse |\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in %s", want, text)
		}
	}
}

func TestTooFewRoundsAreNotJudged(t *testing.T) {
	measure := measureSeconds(map[string]float64{"": 9, "0.3.0": 1}, new([]string))
	for rounds, want := range map[int]string{1: "not judged, 1 maybe", 2: "not judged, 1 maybe", 3: "1 worse, 0 maybe"} {
		all, err := compareReleases(t.Context(), "warm", testReleases[:1], rounds, measure)
		testkit.Must(t, err)
		if got := all[0].Outcome(); !strings.HasPrefix(got, want) {
			t.Errorf("%d rounds: got %q, want %q", rounds, got, want)
		}
	}
}

func TestComparisonsOfAnEarlierVersionAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for _, r := range []*releaseResult{
		{Workload: "upload", Measured: "Monday, glimpse 0.7.0~1.ga"},
		{Workload: "warm", Measured: "Tuesday, glimpse 0.8.0~2.gb"},
		{Workload: "cold", Measured: "Friday, glimpse 0.8.0~3.gc"},
	} {
		testkit.Must(t, storeReleaseResults(dir, releaseResults{r}))
	}
	var stored releaseResults
	testkit.Must(t, readJSON(filepath.Join(dir, "benchmarks", releasesFile), &stored))
	if len(stored) != 2 || stored[0].Workload != "warm" || stored[1].Workload != "cold" {
		t.Errorf("%d comparisons remain, want those of warm and cold", len(stored))
	}
}
