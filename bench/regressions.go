package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
)

// releaseResults contains comparisons of this version with releases.
type releaseResults []*releaseResult

// releaseResult compares this version with one release in one workload.
type releaseResult struct {
	Workload, Release, Measured string
	// Obstacle says why there are no results. Failed is set if requirements does not predict the obstacle.
	Obstacle string `json:",omitempty"`
	Failed   bool   `json:",omitempty"`
	Rounds   int
	Series   []series
}

// series contains one result of a workload, with one number of each version for each round.
type series struct {
	Name, Unit        string
	AtLeast           bool // a higher number is better
	Released, Current []float64
}

// A loss is a part of the release's number.
const (
	smallLoss = 0.05 // a smaller loss does not count
	largeLoss = 0.25 // a larger loss needs attention, also if a round contradicts it
)

// ownValues returns the results that describe the measured version, and not another program.
func (r *workloadResult) ownValues() (all []value) {
	for _, c := range r.Comparisons {
		for _, v := range c.Variants {
			all = append(all,
				value{Name: v.Name, Unit: c.Unit + "/s", Number: v.Rate, AtLeast: true},
				value{Name: v.Name + ", CPU time", Unit: "s/" + strings.TrimSuffix(c.Unit, "s"), Number: v.CPU})
		}
	}
	return slices.DeleteFunc(append(all, r.Values...), func(v value) bool { // a variant without rounds has NaN
		return v.OfPeer || strings.HasSuffix(v.Name, formerSuffix) || math.IsNaN(v.Number) || math.IsInf(v.Number, 0)
	})
}

// addRound adds the results that both versions have.
func (r *releaseResult) addRound(released, current *workloadResult) {
	r.Rounds++
	former := released.ownValues()
	for _, v := range current.ownValues() {
		other := slices.IndexFunc(former, func(f value) bool { return f.Name == v.Name })
		if other < 0 {
			continue
		}
		i := slices.IndexFunc(r.Series, func(s series) bool { return s.Name == v.Name })
		if i < 0 {
			i, r.Series = len(r.Series), append(r.Series, series{Name: v.Name, Unit: v.Unit, AtLeast: v.AtLeast})
		}
		s := &r.Series[i]
		s.Released, s.Current = append(s.Released, former[other].Number), append(s.Current, v.Number)
	}
}

// Verdict returns "worse", "maybe worse" or "".
//
// A result is worse if it is worse in each of at least 3 rounds, and if the medians differ by more than smallLoss and by
// more than the noise. The noise is half of the distance between the best and the worst round of a version.
func (s series) Verdict() string {
	sign := 1.0
	if s.AtLeast {
		sign = -1
	}
	inEachRound := true
	for i := range s.Current {
		inEachRound = inEachRound && sign*(s.Current[i]-s.Released[i]) > 0
	}
	loss, base := sign*(middle(s.Current)-middle(s.Released)), math.Abs(middle(s.Released))
	noise := max(slices.Max(s.Current)-slices.Min(s.Current), slices.Max(s.Released)-slices.Min(s.Released)) / 2
	switch {
	case loss <= smallLoss*base:
		return ""
	case inEachRound && loss > noise && len(s.Current) >= leastRounds:
		return "worse"
	case inEachRound || loss > largeLoss*base:
		return "maybe worse"
	}
	return ""
}

// middle is like median, but returns the mean of the two middle numbers if their count is even.
func middle(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return (s[len(s)/2] + s[(len(s)-1)/2]) / 2
}

// Format returns the median of some rounds, and their range.
func (s series) Format(rounds []float64) string {
	return fmt.Sprintf("%s (%s to %s)",
		value{Number: middle(rounds), Unit: s.Unit}.Result(), formatNumber(slices.Min(rounds)), formatNumber(slices.Max(rounds)))
}

// Worse returns the results that are worse, or may be.
func (r *releaseResult) Worse() []series {
	return slices.DeleteFunc(slices.Clone(r.Series), func(s series) bool { return s.Verdict() == "" })
}

// Outcome describes the comparison in one line.
func (r *releaseResult) Outcome() string {
	switch {
	case r.Failed:
		return "the release has failed: " + r.Obstacle
	case r.Obstacle != "":
		return "can't run: " + r.Obstacle
	}
	count := map[string]int{}
	for _, s := range r.Series {
		count[s.Verdict()]++
	}
	worse := fmt.Sprint(count["worse"], " worse")
	if r.Rounds < leastRounds { // no result could have been worse
		worse = "not judged"
	}
	return fmt.Sprintf("%s, %d maybe worse; results: %d, rounds: %d", worse, count["maybe worse"], len(r.Series), r.Rounds)
}

// printTables prints all numbers.
func (all releaseResults) printTables(out io.Writer) {
	for _, r := range all {
		fmt.Fprintf(out, "%s: %s\n", r.Release, r.Outcome())
		if len(r.Series) == 0 {
			continue
		}
		t := table.NewWriter()
		t.SetOutputMirror(out)
		t.AppendHeader(table.Row{"", r.Release, "this version", ""})
		for _, s := range r.Series {
			t.AppendRow(table.Row{s.Name, s.Format(s.Released), s.Format(s.Current), s.Verdict()})
		}
		t.Render()
	}
}

// printSummary prints one line for each comparison, and one for each result that is worse.
func (all releaseResults) printSummary(out io.Writer) {
	fmt.Fprintln(out, "\n== beside releases")
	for _, r := range all {
		fmt.Fprintf(out, "%s, %s: %s\n", r.Workload, r.Release, r.Outcome())
		for _, s := range r.Worse() {
			fmt.Fprintf(out, "  %s: %s: %s, was %s\n", s.Verdict(), s.Name, s.Format(s.Current), s.Format(s.Released))
		}
	}
}
