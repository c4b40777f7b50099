package main

import (
	"slices"
	"testing"
)

func TestWorkloadsAreSelectedByName(t *testing.T) {
	all, err := selectWorkloads("")
	if err != nil || len(all) != len(workloads)-len(onRequest) {
		t.Errorf("%q, %v", all, err)
	}
	for _, rest := range [][]string{{"boot", "nodes"}, {"eight-nodes"}, nil} {
		if got, err := selectWorkloads(patternOf(rest)); err != nil || !slices.Equal(got, rest) {
			t.Errorf("%q, %v; want %q", got, err, rest)
		}
	}
	for _, pattern := range []string{"wram", "("} {
		if _, err := selectWorkloads(pattern); err == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
}
