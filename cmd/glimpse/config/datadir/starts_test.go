package datadir

import "testing"

func TestOnlyStartsWithoutEndAreCrashes(t *testing.T) {
	dir := t.TempDir()
	for want := range 3 {
		if got := RecordStart(dir).Crashes(); len(got) != want {
			t.Fatalf("after %d crashes: %v", want, got)
		}
	}
	RecordStart(dir).End()
	if got := CrashesOfStoppedNode(dir); len(got) != 3 {
		t.Errorf("after a failed start: %v", got)
	}
	s := RecordStart(dir)
	s.MarkServing()
	s.End()
	if got := RecordStart(dir).Crashes(); len(got) != 0 {
		t.Errorf("after a regular stop: %v", got)
	}
}
