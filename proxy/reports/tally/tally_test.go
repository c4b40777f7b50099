package tally

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func TestReasonsAreCountedWithAnAddressThatRarelyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		firewall, never, unlisted := Reason{Name: "firewall"}, Reason{Name: "never"}, Reason{Name: "unlisted"}
		tally := New(firewall, never)
		tally.Use()
		tally.Skip(firewall, "192.0.2.1")
		tally.Skip(firewall, "192.0.2.2")
		first := tally.Counts()
		time.Sleep(addressTime)
		tally.Skip(firewall, "192.0.2.3")
		tally.Skip(unlisted, "192.0.2.4")
		if want := (Counts{1, []Skipped{{firewall, 2, "192.0.2.1"}, {never, 0, ""}}}); !reflect.DeepEqual(first, want) {
			t.Errorf("first counts: got %+v, want %+v", first, want)
		}
		want := Counts{1, []Skipped{{firewall, 3, "192.0.2.3"}, {never, 0, ""}, {unlisted, 1, "192.0.2.4"}}}
		if got := tally.Counts(); !reflect.DeepEqual(got, want) {
			t.Errorf("later counts: got %+v, want %+v", got, want)
		}
	})
}
