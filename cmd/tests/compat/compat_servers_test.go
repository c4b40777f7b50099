//go:build servers

package compat

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

var (
	only   = flag.String("sequences", "", "send only the sequences whose names contain this text, and print all answers")
	record = flag.String("record", "", "store the answers of a real Glance in testdata: \"all\", or only those to \"new\" sequences")
)

// currentAnswers has the answers of this version to the sequences of each setup. The comparison with the last release takes them,
// and so sends thousands of requests less.
var currentAnswers = map[string][][]answer{}

// Glimpse returns the same answers as a Glance, except for the differences in
// testdata/differences.txt. A sequence without recorded answers is sent to a real Glance.
func TestAnswersMatchGlance(t *testing.T) {
	allowed, err := readDifferences("testdata/differences.txt")
	testkit.Must(t, err)
	newest, old, err := readReferences()
	testkit.Must(t, err)
	if *record == "all" && *only == "" {
		newest.recordings = recordings{}
	}
	if *record != "" {
		newest.removeOld()
		old.removeOld()
		testkit.Must(t, errors.Join(newest.write(), old.write()))
	}
	e, c := environment{t: t}, comparison{"Glance", "Glimpse", allowed}
	total, requests := 0, 0
	for _, s := range setups() {
		all := slices.DeleteFunc(s.sequences, func(q sequence) bool { return !strings.Contains(s.name+": "+q.name, *only) })
		if len(all) == 0 {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			testkit.Must(t, e.ask(t, s, newest, all, *record == "all"))
			if *record != "" {
				testkit.Must(t, e.ask(t, s, old, all, false))
			}
			var received [][]answer
			if err := e.startGlimpse(t, testenv.Binary(t), s).runAll(all, func(q sequence, answers []answer) {
				c.checkSequence(t, q, newest.recordings[s.key(q)], old.recordings[s.key(q)], answers)
				received = append(received, answers)
				requests += len(q.steps)
			}); err != nil {
				t.Fatal(err)
			}
			currentAnswers[s.name] = received
		})
		total += len(all)
	}
	t.Logf("%d sequences with %d requests compared", total, requests)
	for _, d := range allowed {
		if *record == "all" && *only == "" && !d.used {
			t.Errorf("testdata/differences.txt:%d: nothing differs like this any more; remove the entry", d.line)
		}
	}
}

// ask sends sequences to a Glance and adds the answers to its recordings. Unless again is set, it leaves out those that
// have a recording.
func (e *environment) ask(t *testing.T, s setup, r *reference, all []sequence, again bool) error {
	t.Helper()
	all = slices.DeleteFunc(slices.Clone(all), func(q sequence) bool { return !again && r.recordings[s.key(q)] != nil })
	if len(all) == 0 {
		return nil
	}
	t.Logf("%d sequences go to Glance %s", len(all), r.version)
	asked := 0
	err := e.startGlance(t, r.release, s).runAll(all, func(q sequence, answers []answer) {
		r.recordings[s.key(q)] = answers
		if asked++; *record != "" && (asked%20 == 0 || asked == len(all)) {
			if err := r.write(); err != nil {
				t.Error(err)
			}
		}
	})
	return err
}

// checkSequence reports the requests with different answers. old contains the answers of an old Glance, or nothing.
// It stops when only one service has accepted a change, because the services then have different images.
func (c comparison) checkSequence(t *testing.T, q sequence, theirs, old, ours []answer) {
	t.Helper()
	for k, r := range q.steps {
		lines := c.compareStep(q, k, theirs[k], ours[k])
		request := fmt.Sprintf("%s: %d. %s\n", q.name, k+1, r)
		answers := fmt.Sprintf("  %-9s %s\n  %-9s %s\n", c.reference+":", theirs[k], c.tested+":", ours[k])
		if old != nil && len(c.compare(theirs[k], old[k])) > 0 {
			answers += fmt.Sprintf("  older Glance: %s\n", old[k])
		}
		switch {
		case len(lines) > 0:
			t.Errorf("%s  differs: %s\n%s  run only this: go test -tags servers,long ./cmd/tests/compat -v -run %s -sequences '%.80s'",
				request, strings.Join(lines, "\n  differs: "), answers, t.Name(), strings.ReplaceAll(q.name, "'", "?"))
		case *only != "":
			t.Logf("%s%s", request, answers)
		}
		if r.method != "GET" && (theirs[k].Status/100 == 2) != (ours[k].Status/100 == 2) {
			return
		}
	}
}

// compareStep returns the differences between two answers to request k that are not allowed.
func (c comparison) compareStep(q sequence, k int, theirs, ours answer) []string {
	return slices.DeleteFunc(c.compare(theirs, ours), func(line string) bool {
		return allows(c.allowed, fmt.Sprintf("%s: %d. %s: %s", q.name, k+1, q.steps[k], line))
	})
}
