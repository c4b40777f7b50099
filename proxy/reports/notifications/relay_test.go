package notifications

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// openEvents opens a registry with the target "test".
func openEvents(t *testing.T) registry.Events {
	t.Helper()
	path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path, EventTargets: []string{"test"}})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	return db.Events
}

// memoryTarget keeps the ids of events. While err is set, it accepts one event of each batch.
type memoryTarget struct {
	mu  sync.Mutex
	ids []string
	err error
}

func (*memoryTarget) Name() string { return "test" }
func (*memoryTarget) Close()       {}

func (m *memoryTarget) Deliver(_ context.Context, events []registry.Event) (done, skipped int, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		events = events[:1]
	}
	for _, e := range events {
		m.ids = append(m.ids, e.ID)
	}
	return len(events), 0, m.err
}

func (m *memoryTarget) setError(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.err = err
}

func (m *memoryTarget) received() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.ids)
}

func addEvents(t *testing.T, events registry.Events, from, to int) (ids []string) {
	t.Helper()
	for i := from; i < to; i++ {
		ids = append(ids, fmt.Sprint(i))
		testkit.Must(t, events.AddEvents(t.Context(), []registry.Event{{ID: fmt.Sprint(i), Payload: []byte("{}")}}))
	}
	return ids
}

// Two nodes share the work: each event is delivered once and in order, also when the target
// fails and when the delivering node stops.
func TestEventsArriveOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, target := openEvents(t), &memoryTarget{}
		var wg sync.WaitGroup
		var stop []context.CancelFunc
		for _, node := range []string{"n1", "n2"} {
			ctx, cancel := context.WithCancel(t.Context())
			r := Relay{Events: events, Target: target, Node: node, Most: 1000, Poll: time.Second, Log: slog.New(slog.DiscardHandler)}
			wg.Go(r.Register(ctx, periodic.New(periodic.Config{})))
			stop = append(stop, cancel)
		}
		defer wg.Wait()
		want := addEvents(t, events, 0, 250)
		time.Sleep(time.Minute)
		target.setError(errors.New("the broker is away"))
		want = append(want, addEvents(t, events, 250, 300)...)
		time.Sleep(time.Minute)
		target.setError(nil)
		time.Sleep(time.Minute)
		stop[0]()
		want = append(want, addEvents(t, events, 300, 310)...)
		time.Sleep(time.Minute)
		stop[1]()
		if got := target.received(); !slices.Equal(got, want) {
			t.Errorf("got %d events %v, want %d in order", len(got), got, len(want))
		}
	})
}

func TestOldestEventsAreDroppedWhileTheTargetIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, target := openEvents(t), &memoryTarget{err: errors.New("away")}
		addEvents(t, events, 0, 30)
		ctx, cancel := context.WithCancel(t.Context())
		var dropped int64
		r := Relay{
			Events: events, Target: target, Node: "n", Most: 10, Poll: time.Second, Log: slog.New(slog.DiscardHandler),
			Observe: func(_ string, _, _, n int64) { dropped += n },
		}
		done := make(chan struct{})
		run := r.Register(ctx, periodic.New(periodic.Config{}))
		go func() { defer close(done); run() }()
		time.Sleep(time.Millisecond)
		target.setError(nil)
		time.Sleep(time.Minute)
		cancel()
		<-done
		if got := target.received(); len(got) != 10 || got[0] != "20" || dropped != 20 {
			t.Errorf("received %v, %d dropped", got, dropped)
		}
	})
}

func TestDownloadsAreStoredInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := openEvents(t)
		d := NewQueue(Source{}, events, func() { t.Error("an event was dropped") }, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); d.Run(ctx) }()
		for range 150 {
			d.Add(Download{ImageID: "i", Owner: "o", ProjectID: "p", UserID: "u", Bytes: 5, Complete: true})
		}
		time.Sleep(2 * time.Second)
		d.Add(Download{ImageID: "i", Bytes: 3})
		cancel() // the rest is stored at the end
		<-done
		all, err := events.NextEvents(t.Context(), "test", 1000, 1<<20)
		testkit.Must(t, err)
		if len(all) != 151 || all[0].Type != "image.send" || all[0].Priority != "INFO" || all[150].Priority != "ERROR" {
			t.Fatalf("%d events, first %+v", len(all), all[0])
		}
		want := `{"bytes_sent":5,"image_id":"i","owner_id":"o","receiver_tenant_id":"p","receiver_user_id":"u"}`
		if string(all[0].Payload) != want {
			t.Errorf("payload %s", all[0].Payload)
		}
	})
}

// hangingRegistry stores no events.
type hangingRegistry struct {
	registry.Events
	calls int
}

func (r *hangingRegistry) AddEvents(ctx context.Context, _ []registry.Event) error {
	r.calls++
	<-ctx.Done()
	return ctx.Err()
}

func TestNodeEndsWithinSecondsWhileTheDatabaseHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, dropped := &hangingRegistry{}, 0
		d := NewQueue(Source{}, events, func() { dropped++ }, slog.New(slog.DiscardHandler))
		for range 1000 {
			d.Add(Download{ImageID: "i"})
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		d.Run(ctx)
		if events.calls != 1 || dropped != 1000 {
			t.Errorf("%d attempts, %d events were dropped", events.calls, dropped)
		}
	})
}

// choosyTarget accepts events until answer returns an error.
type choosyTarget struct {
	memoryTarget
	answer func(context.Context, registry.Event) error
}

func (c *choosyTarget) Deliver(ctx context.Context, events []registry.Event) (done, skipped int, err error) {
	for ; done < len(events); done++ {
		if err = c.answer(ctx, events[done]); err != nil {
			break
		}
	}
	_, _, _ = c.memoryTarget.Deliver(ctx, events[:done])
	return done, 0, err
}

// startRelays starts two nodes. The result tells whether one of them reports a problem.
func startRelays(t *testing.T, events registry.Events, target Target) (hasProblem func() bool) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	start := func(node string) func() bool {
		r := &Relay{Events: events, Target: target, Node: node, Most: 1000, Poll: time.Second}
		runner := periodic.New(periodic.Config{})
		running.Go(r.Register(t.Context(), runner))
		return func() bool { return r.IsLate() || runner.LocalStatus()[0].Err != nil }
	}
	a, b := start("a"), start("b")
	return func() bool { return a() || b() }
}

func TestRefusedEventDelaysOnlyItsImage(t *testing.T) {
	for code, want := range map[statusError]string{500: "[b1 c1 b2]", 403: "[b1 c1 b2]", 503: "[]", 429: "[]"} {
		synctest.Test(t, func(t *testing.T) {
			events, repair := openEvents(t), time.Now().Add(5*time.Minute)
			target := &choosyTarget{answer: func(_ context.Context, e registry.Event) error {
				if (e.ID == "a1" || e.ID == "c2") && time.Now().Before(repair) {
					return code
				}
				return nil
			}}
			hasProblem := startRelays(t, events, target)
			for _, id := range []string{"a1", "b1", "a2", "c1", "c2", "b2"} {
				e := registry.Event{ID: id, Subject: id[:1], Time: time.Now(), Payload: []byte("{}")}
				testkit.Must(t, events.AddEvents(t.Context(), []registry.Event{e}))
				time.Sleep(40 * time.Second)
			}
			if got := fmt.Sprint(target.received()); got != want || !hasProblem() {
				t.Errorf("%d: got %s, want %s and a problem", code, got, want)
			}
			time.Sleep(3 * time.Minute)
			got := target.received()
			if len(got) != 6 || slices.Index(got, "a1") > slices.Index(got, "a2") || hasProblem() {
				t.Errorf("%d: after the repair: %s, problem: %t", code, got, hasProblem())
			}
		})
	}
}

func TestTargetThatRefusesAllEventsGetsPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := openEvents(t)
		for i := range 200 {
			e := registry.Event{Subject: fmt.Sprint(i), Time: time.Now(), Payload: []byte("{}")}
			testkit.Must(t, events.AddEvents(t.Context(), []registry.Event{e}))
		}
		var requests atomic.Int64
		refuse := func(context.Context, registry.Event) error {
			requests.Add(1)
			return statusError(500)
		}
		hasProblem := startRelays(t, events, &choosyTarget{answer: refuse})
		if time.Sleep(20 * time.Second); requests.Load() > 30 || !hasProblem() {
			t.Errorf("%d requests; problem: %t", requests.Load(), hasProblem())
		}
	})
}

func TestProblemLastsWhileTheOldestEventWaits(t *testing.T) {
	// A blocked target is a problem after the first attempt, and a slow one after lateTime.
	for delay, begin := range map[time.Duration]time.Duration{time.Hour: claimTime, time.Second / 11: 75 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			events, e := openEvents(t), registry.Event{Time: time.Now(), Payload: []byte("{}")}
			start := e.Time
			e.Time = start.Add(delay) // a failure counts also if a wrong clock hides the age
			testkit.Must(t, events.AddEvents(t.Context(), slices.Repeat([]registry.Event{e}, 1000)))
			wait := func(ctx context.Context, _ registry.Event) error { return pause.For(ctx, delay) }
			hasProblem := startRelays(t, events, &choosyTarget{answer: wait})
			for time.Sleep(begin); time.Since(start) < min(950*delay, 20*time.Minute); time.Sleep(time.Second) {
				if !hasProblem() {
					t.Fatalf("delay %s: no problem after %s", delay, time.Since(start))
				}
			}
		})
	}
}
