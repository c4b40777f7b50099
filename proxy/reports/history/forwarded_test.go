package history

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/meter"
)

func TestOnlyRepeatedLackOfSpaceIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{})
		add := func(times int, kind, image, reason string, from meter.Source, want int) {
			t.Helper()
			for range times {
				e := l.Begin(Transfer{Kind: kind, Image: image, Status: 200, Forwarded: reason})
				e.Meter().AddBytes(from, 10)
				e.End(Result{Outcome: Complete})
			}
			if got := l.OftenForwarded(); len(got) != want {
				t.Errorf("the images are %q, want %d", got, want)
			}
		}
		add(5, Fetch, "a", NotCacheable, meter.FromStore, 0)
		add(2, Fetch, "a", NoSpace, meter.FromStore, 0)
		add(2, Fetch, "b", NoSpace, meter.FromStore, 0)
		add(2, Fetch, "a", NoSpace, meter.FromStore, 1)
		add(1, Download, "a", "", meter.FromStore, 1) // the forwarded download itself
		add(1, Fetch, "b", NoSpace, meter.FromStore, 2)
		add(1, Fetch, "a", "", meter.FromStore, 1)
		add(1, Download, "b", "", meter.FromPeer, 0)
		add(3, Fetch, "a", NoSpace, meter.FromStore, 1)
		time.Sleep(forwardTime + time.Second)
		add(1, Fetch, "a", NoSpace, meter.FromStore, 0)
	})
}

func TestLineKeepsReasonForForwarding(t *testing.T) {
	want := Transfer{Start: time.UnixMilli(1), Kind: Fetch, Forwarded: NoSpace}
	var got Transfer
	forEachLine(appendLine(nil, want), func(l *line) { got = l.transfer() })
	if got != want {
		t.Errorf("the line has %+v", got)
	}
}
