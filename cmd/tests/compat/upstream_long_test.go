//go:build long

package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// A node in front of a Glance returns the same answers as that Glance. The allowed differences are mostly a part of those in
// testdata/differences.txt. Some answers of a Glance depend on earlier requests, such as the list of failed tasks. So
// if the answers differ from the recorded ones, the test sends the same sequence to the Glance itself.
func TestAnswersThroughNodeMatchGlance(t *testing.T) {
	allowed, err := readDifferences("testdata/differences.txt")
	testkit.Must(t, err)
	// Glance sends no valid answer to some downloads of an image without data. A node can't pass that on.
	allowed = append(allowed, &difference{pattern: regexp.MustCompile(`GET /v2/images/ID1/file.*: status: Glance 0, Glimpse 503$`)})
	newest, _, err := readReferences()
	testkit.Must(t, err)
	known := newest.recordings
	e, c := environment{t: t}, comparison{"Glance", "Glimpse", allowed}
	for _, s := range setups() {
		all := slices.DeleteFunc(s.sequences, func(q sequence) bool {
			return !strings.Contains(s.name+": "+q.name, *only) || known[s.key(q)] == nil
		})
		if len(all) == 0 {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			glance := e.startGlance(t, newest.release, s)
			n := testenv.Glimpse(t, "registry.url="+glance.base)
			// Before its first image, a Glance does not list its internal stores.
			first := sequence{name: "first image", number: 1 << 21, steps: active(1, "private", "")}
			testkit.Must(t, glance.runAll([]sequence{first}, func(sequence, []answer) {}))
			through, repeated := service{base: "http://" + n.API, names: append([]string{n.API, "HOST"}, glance.names[2:]...)}, 0
			if err := through.runAll(all, func(q sequence, answers []answer) {
				differs := false
				for k, a := range answers {
					differs = differs || len(c.compareStep(q, k, known[s.key(q)][k], a)) > 0
				}
				if !differs {
					return
				}
				repeated++
				again := q
				again.number += 1 << 20 // a Glance never uses an id again
				if err := glance.runAll([]sequence{again}, func(_ sequence, direct []answer) { c.checkSequence(t, q, direct, nil, answers) }); err != nil {
					t.Error(err)
				}
			}); err != nil {
				t.Fatal(err)
			}
			t.Logf("%d sequences, of which %d were also sent to the Glance", len(all), repeated)
		})
	}
}
