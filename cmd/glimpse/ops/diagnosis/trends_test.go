package diagnosis

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestTrendIsAProblemWhileItsAlertFires(t *testing.T) {
	for _, c := range []struct {
		kind                 Kind
		bad, all             float64 // in each minute of the fault
		minutes, first, last int
	}{
		{RequestsFail, 10, 100, 20, 5, 23},
		{RequestsFail, 4, 100, 20, 0, 0},
		{RequestsFail, 50, 50, 1, 0, 0},
		{SlowDownloads, 2, 10, 20, 15, 28},
		{SlowDownloads, 1, 1, 1, 0, 0},
		{CorruptData, 1, 0, 5, 0, 0},
		{CorruptData, 6, 0, 1, 1, 59},
		{EventsDropped, 1, 0, 1, 1, 14},
		{PeersFail, 60, 0, 20, 15, 23},
		{ServiceFails, 1, 0, 70, 60, 83},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, first, last := TrendWatch{}, 0, 0
			for minute := range 100 {
				n := float64(min(minute, c.minutes))
				found := w.Add(map[Counter]Count{{Kind: c.kind}: {n * c.bad, n * c.all}}, 1)
				if got := (State{Trends: found}).Problems(); len(got) == 1 && !strings.Contains(got[0].Cause, "%!") {
					if last = minute; first == 0 {
						first = minute
					}
				}
				time.Sleep(time.Minute)
			}
			if first != c.first || last != c.last {
				t.Errorf("%+v: a problem from minute %d to %d", c, first, last)
			}
		})
	}
}
