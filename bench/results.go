package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

// results contains the measurements of all workloads, in the order of their runs.
type results []*workloadResult

// workloadResult contains the measurements of one workload.
type workloadResult struct {
	Name string
	// Meaning describes the purpose of the workload in one or two sentences.
	Meaning string
	// Reason says why the workload misses a goal; "" if nobody knows.
	Reason      string
	Comparisons []comparison
	Values      []value
	// Measured says when, with which version and on which machine.
	Measured string
	// Configs are in a text file of their own.
	Configs []config `json:"-"`
}

// comparison contains the medians of servers or settings. The first variant is the peer.
type comparison struct {
	Unit     string // unit of the work: GiB or requests
	Variants []variantResult
}

type variantResult struct {
	Name string
	Rate float64 // units per second
	CPU  float64 // CPU seconds per unit
	// Wall and CPURatio are ratios to the first variant.
	Wall, CPURatio value
}

// value is a measured number and its goal.
type value struct {
	Name string
	// Unit is "" for a ratio.
	Unit   string
	Number float64
	// Goal is noGoal, or a limit for Number: the highest good number, or the lowest one if AtLeast is
	// set.
	Goal    float64
	AtLeast bool
	// OfPeer is set if the number describes another program or the machine.
	OfPeer bool `json:",omitempty"`
}

// noGoal is the goal of a value that has none. JSON has no infinity.
const noGoal = math.MaxFloat64

// config is the configuration of a server, as the workload used it.
type config struct{ Name, Text string }

func (v value) HasGoal() bool { return v.Goal != noGoal }

// met reports whether the number reaches the goal. Only the printed digits count, because further
// digits are not reproducible.
func (v value) met() bool {
	n, err := strconv.ParseFloat(formatNumber(v.Number), 64)
	if err != nil {
		n = v.Number
	}
	if v.AtLeast {
		return n >= v.Goal
	}
	return n <= v.Goal
}

// Result returns the measured number with its unit.
func (v value) Result() string { return strings.TrimSpace(formatNumber(v.Number) + " " + v.Unit) }

// Limit returns the goal with its unit, and "at least" if the number must not be lower.
func (v value) Limit() string {
	s := strings.TrimSpace(formatNumber(v.Goal) + " " + v.Unit)
	if v.AtLeast {
		return "at least " + s
	}
	return s
}

// Outcome returns the goal and whether the number reaches it, for example "1.2: missed (1.4)".
func (v value) Outcome() string {
	if v.met() {
		return v.Limit() + ": met"
	}
	return v.Limit() + ": missed (" + v.Result() + ")"
}

// parseGoals reads the goals of a variant, for example "wall 1.1, cpu 1.2". Each goal is the highest
// good ratio to the first variant.
func parseGoals(s string) (wall, cpu float64, err error) {
	wall, cpu = noGoal, noGoal
	if s == "" {
		return wall, cpu, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		name, limit, _ := strings.Cut(strings.TrimSpace(part), " ")
		n, err := strconv.ParseFloat(limit, 64)
		to := map[string]*float64{"wall": &wall, "cpu": &cpu}[name]
		if err != nil || to == nil || *to != noGoal || !(n > 0) || math.IsInf(n, 0) {
			return 0, 0, fmt.Errorf(`goal %q: write it like "wall 1.1, cpu 1.2"`, s)
		}
		*to = n
	}
	return wall, cpu, nil
}

// describe sets the meaning of the workload: one or two simple sentences for the page.
func (l *workload) describe(meaning string) { l.result.Meaning = meaning }

// explainMisses sets the reason for missed goals. The page shows it only if the workload misses a
// goal.
func (l *workload) explainMisses(reason string) { l.result.Reason = reason }

// reportValue prints and keeps a number that should be at most the goal. goal can be noGoal. Use the
// median of several rounds where that is possible.
func (l *workload) reportValue(name string, number float64, unit string, goal float64) {
	l.report(value{Name: name, Number: number, Unit: unit, Goal: goal})
}

// reportRate prints and keeps a number that should be at least the goal. goal can be noGoal.
func (l *workload) reportRate(name string, number float64, unit string, goal float64) {
	l.report(value{Name: name, Number: number, Unit: unit, Goal: goal, AtLeast: true})
}

// reportPeer prints and keeps a number that describes another program or the machine. -beside ignores such numbers.
func (l *workload) reportPeer(name string, number float64, unit string) {
	l.report(value{Name: name, Number: number, Unit: unit, Goal: noGoal, OfPeer: true})
}

func (l *workload) report(v value) {
	l.result.Values = append(l.result.Values, v)
	line := v.Name + ": " + v.Result()
	if v.HasGoal() {
		line += ", goal " + v.Outcome()
	}
	l.printLine(line)
}

// reportConfig prints and keeps the configuration of a server.
func (l *workload) reportConfig(name, text string) {
	c := config{name, strings.ReplaceAll(text, l.dir, "/tmp/bench")} // the name of the folder changes with each run
	if !slices.Contains(l.result.Configs, c) {
		l.result.Configs = append(l.result.Configs, c)
	}
	l.printLine(name + ": " + text)
}

// goals returns all values that have a goal. Their names say to which variant they belong.
func (r *workloadResult) goals() (all []value) {
	for _, c := range r.Comparisons {
		for _, v := range c.Variants {
			for _, ratio := range []value{v.Wall, v.CPURatio} {
				if ratio.HasGoal() {
					ratio.Name = v.Name + ", " + ratio.Name
					all = append(all, ratio)
				}
			}
		}
	}
	for _, v := range r.Values {
		if v.HasGoal() {
			all = append(all, v)
		}
	}
	return all
}

// MissedGoals returns the values that don't reach their goals.
func (r *workloadResult) MissedGoals() []value {
	return slices.DeleteFunc(r.goals(), value.met)
}

// Goals returns the goals of the variant and whether they are met.
func (v variantResult) Goals() string {
	var all []string
	for _, ratio := range []value{v.Wall, v.CPURatio} {
		if ratio.HasGoal() {
			all = append(all, ratio.Name+" "+ratio.Outcome())
		}
	}
	return strings.Join(all, ", ")
}

// countGoals returns how many goals are met and missed.
func (r results) countGoals() (met, missed int) {
	for _, w := range r {
		n := len(w.MissedGoals())
		met, missed = met+len(w.goals())-n, missed+n
	}
	return met, missed
}

// printSummary prints the number of goals that are met, and each missed goal.
func (r results) printSummary(out io.Writer) {
	met, missed := r.countGoals()
	fmt.Fprintf(out, "\n== goals: %d met, %d missed\n", met, missed)
	for _, w := range r {
		for _, g := range w.MissedGoals() {
			fmt.Fprintf(out, "missed: %s: %s: %s, goal %s\n", w.Name, g.Name, g.Result(), g.Limit())
		}
	}
}
