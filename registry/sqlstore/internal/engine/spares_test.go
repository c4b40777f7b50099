package engine

import (
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func TestRoundTripFollowsFastestRecentQuery(t *testing.T) {
	var m roundTripMeter
	for i, turn := range []struct {
		queries []time.Duration
		rising  bool
		want    time.Duration
	}{
		{[]time.Duration{40, 1, 90}, false, 1},
		{[]time.Duration{500}, true, 1},
		{[]time.Duration{1}, false, 1},
		{[]time.Duration{150}, true, 1},
		{[]time.Duration{900, 160}, true, 150},
		{nil, false, 150},
		{nil, false, 150},
		{[]time.Duration{3}, false, 3},
	} {
		for _, ms := range turn.queries {
			m.note(ms * time.Millisecond)
		}
		rising := m.isRising()
		if m.endTurn(); rising != turn.rising || m.get() != turn.want*time.Millisecond {
			t.Errorf("turn %d: %v, rising: %t", i, m.get(), rising)
		}
	}
}

func TestEvenAnswersShowLongerDistance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m roundTripMeter
		m.note(time.Millisecond)
		for range 8 { // in parallel
			m.note(time.Second)
		}
		for i, ms := range []time.Duration{30, 80, 20, 50, 160, 150, 170, 155} {
			time.Sleep(ms * time.Millisecond)
			if m.note(ms * time.Millisecond); m.isFar() != (i >= 5) {
				t.Errorf("after answer %d: %v", i, m.get())
			}
		}
	})
}

func TestSparesFollowRoomOfServer(t *testing.T) {
	s := spares{allowed: maxSpares}
	for i, c := range []struct {
		used, limit int
		err         error
		crowded     bool
		want        int
	}{
		{3800, 4096, nil, false, 4},
		{151, 151, nil, true, 2},
		{100, 151, nil, false, 2},
		{120, 151, nil, true, 1},
		{3, 3, nil, true, 1},
		{50, 151, nil, false, 2},
		{50, 151, nil, false, 3},
		{0, 0, io.EOF, false, 2},
	} {
		if crowded := s.adapt(c.used, c.limit, c.err); crowded != c.crowded || s.limit() != c.want {
			t.Errorf("step %d: %d spares, crowded: %t", i, s.limit(), crowded)
		}
	}
}

func TestSQLiteHasNoRoundTrip(t *testing.T) {
	p, err := Open(t.Context(), Config{URL: "sqlite:" + filepath.Join(t.TempDir(), "db"), MaxOpenConns: 1, Observe: func(string, time.Duration) {}})
	testkit.Must(t, err)
	defer p.Close()
	if p.RoundTrip() != 0 {
		t.Error(p.RoundTrip())
	}
}
