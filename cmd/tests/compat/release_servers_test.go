//go:build servers

package compat

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const corrections = "testdata/corrections.txt"

var show = flag.Bool("show", false, "print what the release does for each line of the scripts")

// versions compares the last release with this commit.
type versions struct {
	comparison
	release  testenv.Release
	programs [2]string // of the release and of this commit
}

// Programs and files that were written for the last release keep working. Each difference needs an entry in
// testdata/corrections.txt.
func TestBehaviourMatchesLastRelease(t *testing.T) {
	allowed, err := readDifferences(corrections)
	testkit.Must(t, err)
	release := testenv.BuildRelease(t, testenv.LastRelease(t))
	v := versions{comparison{"released", "now", allowed}, release, [2]string{release.Binary, testenv.Binary(t)}}
	complete := *only == "" && !strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	run := func(name string, compare func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			defer func() { complete = complete && !t.Skipped() && !t.Failed() }()
			compare(t)
		})
	}
	e := &environment{t: t}
	for _, s := range slices.Concat(setups(), ownSetups()) {
		s.sequences = slices.DeleteFunc(s.sequences, func(q sequence) bool { return !strings.Contains(s.name+": "+q.name, *only) })
		if len(s.sequences) > 0 {
			run(s.name, func(t *testing.T) { v.compareSetup(t, e, s) })
		}
	}
	if *only == "" {
		run("usage", v.compareUsage)
		for _, s := range scripts() {
			run(s.name, func(t *testing.T) { v.compareScript(t, s) })
		}
		run("configurations", v.compareConfigurations)
	}
	for _, d := range allowed {
		if complete && !d.used {
			t.Errorf("%s:%d: nothing differs like this; remove the entry", corrections, d.line)
		}
	}
}

// randomPart matches the end of an object's name that differs in each upload.
var randomPart = regexp.MustCompile(`(ID\d[-.])[0-9a-f]{32}`)

// compareSetup sends the sequences of a setup to both versions at the same time, or only to the release if this version has answered.
func (v versions) compareSetup(t *testing.T, e *environment, s setup) {
	answers := [2][][]answer{1: currentAnswers[s.name]}
	delete(currentAnswers, s.name)
	var errs [2]error
	var running sync.WaitGroup
	defer running.Wait() // a node that does not start ends the test
	for i, program := range v.programs {
		if answers[i] != nil {
			continue
		}
		node := e.startGlimpse(t, program, s)
		running.Go(func() {
			errs[i] = node.runAll(s.sequences, func(_ sequence, all []answer) { answers[i] = append(answers[i], all) })
		})
	}
	running.Wait()
	testkit.Must(t, errs[0])
	testkit.Must(t, errs[1])
	for k, q := range s.sequences {
		v.checkSequence(t, q, hideRandomParts(answers[0][k]), nil, hideRandomParts(answers[1][k]))
	}
}

func hideRandomParts(all []answer) []answer {
	for k := range all {
		all[k].Body = randomPart.ReplaceAllString(all[k].Body, "${1}RANDOM")
	}
	return all
}

// facts are what a version shows, by name.
type facts map[string]string

// findDifferences returns the differences that the list does not allow.
func (v versions) findDifferences(subject string, both [2]facts) (lines []string) {
	for _, line := range v.compareParts(both[0], both[1]) {
		if line = subject + ": " + line; !allows(v.allowed, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// check fails the test for each such difference.
func (v versions) check(t *testing.T, subject string, both [2]facts) {
	t.Helper()
	if len(both[0]) == 0 {
		t.Errorf("%s: nothing was compared", subject)
	}
	for _, line := range v.findDifferences(subject, both) {
		t.Error(line)
	}
}
