package commands

import (
	"testing"
	"time"
)

func TestRangeWithoutDateKeepsItsLengthAllDay(t *testing.T) {
	for minute := range 24 * 60 {
		now := time.Date(2027, 1, 2, 0, minute, 0, 0, time.UTC)
		since, _ := parseMoment("14:00", now)
		until, _ := parseMoment("14:05", now)
		if length := until.first.Sub(since.startBefore(until)); length != 5*time.Minute {
			t.Errorf("at %v: %v", now, length)
		}
	}
}
