package backends_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
)

// scriptedStore returns configured errors and counts its calls.
type scriptedStore struct {
	backends.Store
	err   error // error of Stat and Open
	cut   error // error in the middle of a read
	after int64 // number of bytes before cut
	asked int
}

func (m *scriptedStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	m.asked++
	if m.err != nil {
		return backends.Info{}, m.err
	}
	return m.Store.Stat(ctx, at)
}

func (m *scriptedStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	m.asked++
	if m.err != nil {
		return nil, m.err
	}
	r, err := m.Store.Open(ctx, at, v, off, n)
	if err != nil || m.cut == nil {
		return r, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, m.after), iotest.ErrReader(m.cut)), r}, nil
}

// newBreakerStore returns a store with circuit breakers, and one object of a user.
func newBreakerStore(t *testing.T, b backends.BreakerConfig) (m *scriptedStore, s backends.Store, at backends.Locator) {
	m = &scriptedStore{Store: mem.New("m")}
	at = backends.NewLocator(backendtest.PutObject(t, m, "k", []byte("four"), 4).Reveal())
	return m, backends.WithBreaker(m, b), at
}

func read(t *testing.T, s backends.Store, at backends.Locator) error {
	r, err := s.Open(t.Context(), at, "", 0, -1)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(io.Discard, r)
	return err
}

func TestBreakerRefusesCallsAfterRepeatedFailures(t *testing.T) {
	for name, fail := range map[string]func(*scriptedStore){
		"refused":           func(m *scriptedStore) { m.err = backends.ErrUnavailable },
		"read breaks off":   func(m *scriptedStore) { m.cut = backends.ErrUnavailable },
		"read ends early":   func(m *scriptedStore) { m.cut = io.ErrUnexpectedEOF },
		"asks to be spared": func(m *scriptedStore) { m.err = backends.NewBusyError(time.Hour, errors.New("status 503")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 5, OpenTime: 10 * time.Second})
				fail(m)
				for range 20 {
					if err := read(t, s, at); err == nil {
						t.Fatal(err)
					}
				}
				if m.asked != 5 {
					t.Errorf("%d calls", m.asked)
				}
				_, err := s.Stat(t.Context(), at)
				if d := backends.RetryDelay(err); d < 9*time.Second || d > 10*time.Second || !strings.Contains(err.Error(), "next attempt is at") {
					t.Errorf("%v, in %s", err, d)
				}

				time.Sleep(11 * time.Second) // one trial call, which fails
				for range 3 {
					if err := read(t, s, at); err == nil {
						t.Fatal(err)
					}
				}
				if m.asked != 6 {
					t.Errorf("%d calls", m.asked)
				}

				m.err, m.cut = nil, nil
				time.Sleep(11 * time.Second)
				for range 3 {
					if err := read(t, s, at); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}

// The trial call succeeds with its first bytes. Other calls need not wait for its end.
func TestFirstBytesOfProbeCloseBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 5, OpenTime: 10 * time.Second})
		large := backends.NewLocator(backendtest.PutObject(t, m, "large", make([]byte, 1<<20), -1).Reveal())
		m.err = backends.ErrUnavailable
		for range 5 {
			_ = read(t, s, at)
		}
		m.err = nil
		time.Sleep(11 * time.Second)
		probe, err := s.Open(t.Context(), large, "", 0, -1)
		testkit.Must(t, err)
		defer probe.Close()
		if err := read(t, s, at); !errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("beside the probe: %v", err)
		}
		if _, err := io.CopyN(io.Discard, probe, 512<<10); err != nil {
			t.Fatal(err)
		}
		if err := read(t, s, at); err != nil {
			t.Errorf("after its first bytes: %v", err)
		}
	})
}

func TestAnswersWithErrorsAreNoFailures(t *testing.T) {
	for _, answer := range []error{
		backends.ErrNotFound, backends.ErrChanged, backends.ErrFull, backends.ErrInUse, backends.ErrExists, errors.New("status 403"),
		backends.ErrSlowDown,
	} {
		m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2})
		m.err = answer
		for range 10 {
			if err := read(t, s, at); !errors.Is(err, answer) {
				t.Errorf("%v, want %v", err, answer)
			}
		}
		if m.asked != 10 {
			t.Errorf("%v: %d calls", answer, m.asked)
		}
	}
}

func TestCancelledCallsAreNotCounted(t *testing.T) {
	m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	m.err = backends.ErrUnavailable // a driver can return this error for a cancelled call
	for range 10 {
		_, _ = s.Stat(ctx, at)
	}
	if m.asked != 10 {
		t.Errorf("%d calls", m.asked)
	}
}

// Some servers close every connection after a megabyte or a minute.
func TestBrokenReadsWithProgressAreNoFailures(t *testing.T) {
	m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2})
	m.cut, m.after = io.ErrUnexpectedEOF, 1
	for range 10 {
		if err := read(t, s, at); err == nil {
			t.Fatal("the read was not interrupted")
		}
	}
	if m.asked != 10 {
		t.Errorf("%d calls", m.asked)
	}
}

// A location from a user can name a missing bucket. This must not block the objects of
// others.
func TestFailuresOfUserLocationsDoNotOpenBreakerOfStore(t *testing.T) {
	m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2})
	m.err = backends.ErrUnavailable
	for range 5 {
		_, _ = s.Stat(t.Context(), backends.NewLocator("mem://user/k"))
		_, _ = s.Stat(backends.WithProposedLocation(t.Context()), at)
	}
	m.err = nil
	if err := read(t, s, at); err != nil {
		t.Error(err)
	}
	if m.asked != 8 {
		t.Errorf("%d calls", m.asked)
	}
}

func TestRefusedCallIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 5, OpenTime: 10 * time.Second})
		s = backends.Retry(s, backends.Retries{Max: 3})
		m.err = backends.ErrUnavailable
		for range 2 { // four attempts, then the fifth failure
			_ = read(t, s, at)
		}
		start := time.Now()
		for range 10 {
			_ = read(t, s, at)
		}
		if d := time.Since(start); d > 0 || m.asked != 5 {
			t.Errorf("%s, %d calls", d, m.asked)
		}
	})
}

// Drivers have their own timeouts. The errors of a hanging store can look like those of a
// cancelled context.
func TestTimeoutsOpenBreaker(t *testing.T) {
	m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2})
	m.err = fmt.Errorf("%w: %w", backends.ErrUnavailable, context.DeadlineExceeded)
	for range 10 {
		_, _ = s.Stat(t.Context(), at)
	}
	if m.asked != 2 {
		t.Errorf("%d calls", m.asked)
	}
}

// fixedJudge counts the failures that it gets.
type fixedJudge struct {
	isDown   bool
	failures int
}

func (j *fixedJudge) NoteFailure(backends.Locator) { j.failures++ }
func (j *fixedJudge) IsDown(backends.Locator) bool { return j.isDown }
func (j *fixedJudge) IsDownForUploads() bool       { return j.isDown }

func TestOnlyJudgeRefusesCallsForOwnObjects(t *testing.T) {
	judge := &fixedJudge{}
	m, s, at := newBreakerStore(t, backends.BreakerConfig{MaxFailures: 2, Judge: judge})
	for _, m.err = range []error{backends.ErrUnavailable, backends.ErrSlowDown, backends.ErrNotFound} {
		for range 10 {
			_ = read(t, s, at.AsOwn())
		}
	}
	if m.asked != 30 || judge.failures != 10 {
		t.Errorf("%d calls, %d failures", m.asked, judge.failures)
	}
	m.err, judge.isDown = nil, true
	probe := backends.AsProbe(t.Context())
	for ctx, want := range map[context.Context]error{t.Context(): backends.ErrCircuitOpen, probe: nil} {
		_, stat := s.Stat(ctx, at.AsOwn())
		if _, create := s.Create(ctx, "new", 1); !errors.Is(stat, want) || !errors.Is(create, want) {
			t.Errorf("got %v and %v, want %v", stat, create, want)
		}
	}
}

// The breaker of a server that is gone for good never closes.
func TestNewServersGetBreakersAfterManyDeadOnes(t *testing.T) {
	const limit = 1000
	s := backends.NewBreakers(backends.BreakerConfig{MaxFailures: 2, OpenTime: time.Hour})
	failTwice := func(servers ...string) {
		for range 2 {
			for _, server := range servers {
				done, err := s.StartCall(t.Context(), server)
				if err != nil {
					t.Fatal(err)
				}
				done(backends.ErrUnavailable)
			}
		}
	}
	for i := range 2 * limit {
		failTwice(fmt.Sprint("old ", i))
	}
	failTwice("new", "other")
	for _, server := range []string{"new", "other"} {
		if _, err := s.StartCall(t.Context(), server); !errors.Is(err, backends.ErrCircuitOpen) {
			t.Errorf("the server %q after two failures: %v", server, err)
		}
	}
}
