package main

import (
	"slices"
	"testing"
)

func TestWorkloadsAreSelectedByName(t *testing.T) {
	all, err := selectWorkloads("")
	if err != nil || len(all) != len(workloads)-len(scaleRows) {
		t.Errorf("%q, %v", all, err)
	}
	for _, rest := range [][]string{{"boot", "nodes"}, {"scale-racks"}, nil} {
		if got, err := selectWorkloads(patternOf(rest)); err != nil || !slices.Equal(got, rest) {
			t.Errorf("%q, %v; want %q", got, err, rest)
		}
	}
	for pattern, want := range map[string]int{
		"^scale$": len(scaleRows), "^slow-store$": 6, "^transfer$": 9,
	} {
		if got, err := selectWorkloads(pattern); err != nil || len(got) != want {
			t.Errorf("%s selects %q, %v", pattern, got, err)
		}
	}
	for _, pattern := range []string{"wram", "("} {
		if _, err := selectWorkloads(pattern); err == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
}
