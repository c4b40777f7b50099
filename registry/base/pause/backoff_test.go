package pause

import (
	"math"
	"testing"
	"time"
)

func TestPauseDoublesUntilItsLimit(t *testing.T) {
	b := Backoff{First: 3, Max: 25}
	for range 2 {
		for n, want := range []time.Duration{3, 6, 12, 24, 25, 25} {
			if next, nth := b.Next(), Nth(n, b.First, b.Max); next != want || nth != want {
				t.Errorf("pause %d: Next returns %d and Nth returns %d, want %d", n, next, nth, want)
			}
		}
		b.Reset()
	}
}

func TestLongPauseDoesNotOverflow(t *testing.T) {
	const most = math.MaxInt64
	if double, nth := Double(most-1, 1, most), Nth(1000, time.Second, most); double != most || nth != most {
		t.Errorf("Double returns %d, and Nth returns %d", double, nth)
	}
}
