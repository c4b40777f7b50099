package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestGoalsAreReadFromText(t *testing.T) {
	for text, want := range map[string][2]float64{
		"": {noGoal, noGoal}, "wall 1.1": {1.1, noGoal}, "cpu 1": {noGoal, 1}, "wall 1.1, cpu 1.2": {1.1, 1.2},
	} {
		wall, cpu, err := parseGoals(text)
		if err != nil || wall != want[0] || cpu != want[1] {
			t.Errorf("%q: %v, %v, %v; want %v", text, wall, cpu, err, want)
		}
	}
	for _, text := range []string{"1.1", "wall", "wall fast", "wall 1.1 cpu 1.2", "wall -1", "wall NaN", "wall 1, wall 2", "memory 3", "wall 1,"} {
		if _, _, err := parseGoals(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestComparisonWithInvalidGoalFailsBeforeItMeasures(t *testing.T) {
	l := &workload{rounds: 1, result: &workloadResult{}}
	err := l.compareVariants("GiB", 1, variant{name: "a", goal: "fast", before: func() error { t.Error("measured"); return nil }, do: func() error { return nil }})
	if err == nil || !strings.Contains(err.Error(), `goal "fast"`) {
		t.Error(err)
	}
}

func TestSummaryListsMissedGoals(t *testing.T) {
	var out bytes.Buffer
	l := &workload{out: &out, result: &workloadResult{Name: "busy"}}
	l.reportValue("failed uploads", 0, "", 0)
	l.reportValue("record read, p50", 30, "ms", 20)
	l.reportValue("record read, p99", 90, "ms", noGoal)
	l.reportRate("requests", 19_999.9, "/s", 20_000) // rounded: met
	l.result.Comparisons = []comparison{{Variants: []variantResult{{
		Name: "disk tier", Wall: value{Name: "wall", Number: 1.1004, Goal: 1.1}, CPURatio: value{Name: "cpu", Number: 1.4, Goal: 1.2},
	}}}}
	out.Reset()
	results{l.result}.printSummary(&out)
	want := "\n== goals: 3 met, 2 missed\nmissed: busy: disk tier, cpu: 1.4, goal 1.2\nmissed: busy: record read, p50: 30 ms, goal 20 ms\n"
	if out.String() != want {
		t.Errorf("got %s, want %s", out.String(), want)
	}
}

func TestNumbersHaveThreeDigits(t *testing.T) {
	for f, want := range map[float64]string{0: "0", 1: "1", 1.2345: "1.23", 0.012345: "0.0123", 0.00001: "0.00001", 12345: "12300", 999.9: "1000", 20_000: "20000", -0.5: "-0.5"} {
		if got := formatNumber(f); got != want {
			t.Errorf("%v: %s, want %s", f, got, want)
		}
	}
}
