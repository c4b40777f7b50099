package diagnosis

import (
	"testing"
	"time"
)

func TestOnlyRepeatedRecentCrashesAreProblem(t *testing.T) {
	now := time.Now()
	crashes := []time.Time{now.Add(-25 * time.Hour), now.Add(48 * time.Hour), now.Add(-23 * time.Hour), now}
	if got := CrashProblems(crashes); len(got) > 0 {
		t.Errorf("two recent crashes: %v", got)
	}
	if got := CrashProblems(append(crashes, now)); len(got) != 1 {
		t.Errorf("three recent crashes: %v", got)
	}
}
