package periodic

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// measure returns the time that a pass of the service "s" waits.
func measure(t *testing.T, r *Runner, wait func(ctx context.Context) error) time.Duration {
	t.Helper()
	var took time.Duration
	stop := start(t, r, Service{Name: "s", Interval: 1000 * time.Hour, Pass: func(ctx context.Context) (registry.Report, error) {
		begun := time.Now()
		err := wait(ctx)
		took = time.Since(begun)
		return registry.Report{}, err
	}})
	testkit.Must(t, r.RunNow(t.Context(), "s"))
	stop()
	return took
}

func expect(t *testing.T, what string, took, least, most time.Duration) {
	t.Helper()
	if took < least || took > most {
		t.Errorf("%s took %s, not %s to %s", what, took, least, most)
	}
}

func TestServiceKeepsItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Limits: map[string]Limits{"s": {Bytes: 10 << 20, Requests: 20}}})
		expect(t, "to transfer 1000 MiB at 10 MiB/s", measure(t, r, func(ctx context.Context) error { return pause.ForBytes(ctx, 1000<<20) }), 99*time.Second, 100*time.Second)
		send := func(ctx context.Context) (err error) {
			for range 1000 {
				err = errors.Join(err, pause.ForRequest(ctx))
			}
			return err
		}
		expect(t, "to send 1000 requests at 20/s", measure(t, r, send), 49*time.Second, 50*time.Second)
		if err := pause.ForBytes(t.Context(), 1<<40); err != nil {
			t.Errorf("work without a service: %v", err)
		}
	})
}

func TestNewLimitsApplyToRunningPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Limits: map[string]Limits{"s": {Bytes: 1 << 10, Requests: 7}}})
		took := measure(t, r, func(ctx context.Context) error {
			time.AfterFunc(time.Minute, func() {
				to := int64(100 << 20)
				testkit.Must(t, r.SetLimits("s", &to, nil))
				if l := status(t, r).Limits; l != (Limits{Bytes: to, Requests: 7}) {
					t.Errorf("the limits are %+v", l)
				}
			})
			return pause.ForBytes(ctx, 1000<<20)
		})
		expect(t, "to transfer 1000 MiB, after a minute at 100 MiB/s", took, 69*time.Second, 71*time.Second)
		if err := r.SetLimits("other", nil, nil); err == nil {
			t.Error("an unknown service was accepted")
		}
	})
}

func TestReplacedLimitsKeepManualChanges(t *testing.T) {
	r := New(Config{Limits: map[string]Limits{"a": {Bytes: 1}, "b": {Bytes: 2}}})
	a, b, manual := r.Limiter("a"), r.Limiter("b"), int64(5)
	testkit.Must(t, r.SetLimits("b", &manual, nil))
	r.ReplaceLimits(map[string]Limits{"a": {Requests: 3}, "b": {Bytes: 2}, "c": {Bytes: 4}})
	if *a.limits.Load() != (Limits{Requests: 3}) || b.limits.Load().Bytes != manual || r.Limiter("c").limits.Load().Bytes != 4 {
		t.Errorf("a %+v, b %+v, c %+v", *a.limits.Load(), *b.limits.Load(), *r.Limiter("c").limits.Load())
	}
}

func TestPausedServiceStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Limits: map[string]Limits{"s": {Bytes: 1}}})
		start(t, r, Service{Name: "s", Interval: time.Hour, Pass: func(ctx context.Context) (registry.Report, error) {
			return registry.Report{}, pause.ForBytes(ctx, 1<<30)
		}})
		time.Sleep(time.Hour + time.Second)
		testkit.Must(t, r.Pause(t.Context(), "s"))
		synctest.Wait()
		if s := status(t, r); s.State != Paused || s.Error != errStopped.Error() {
			t.Errorf("after the pause: %+v", s)
		}
	})
}

func TestServicesSlowDownForClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		const perSecond = 5000 << 20
		// Clients transfer data only in the first 100 seconds.
		clients := func() int64 { return int64(min(time.Since(begun).Seconds(), 100) * perSecond) }
		r := New(Config{ClientBytes: clients, Limits: map[string]Limits{"urgent": {Urgent: true}}})
		time.Sleep(time.Second)
		read := func(n int64) func(context.Context) error {
			return func(ctx context.Context) error { return pause.ForBytes(ctx, n) }
		}
		expect(t, "to transfer 500 MiB while clients transfer 5000 MiB/s", measure(t, r, read(500<<20)), 9*time.Second, 11*time.Second)
		a, b := r.Limiter("a"), r.Limiter("b")
		wait := time.Now()
		done := make(chan error)
		go func() { done <- a.WaitBytes(t.Context(), 250<<20) }()
		testkit.Must(t, b.WaitBytes(t.Context(), 250<<20))
		testkit.Must(t, <-done)
		expect(t, "two services with 250 MiB each", time.Since(wait), 9*time.Second, 11*time.Second)
		wait = time.Now()
		testkit.Must(t, r.Limiter("urgent").WaitBytes(t.Context(), 100<<30))
		expect(t, "an urgent service", time.Since(wait), 0, 0)
		time.Sleep(100 * time.Second)
		expect(t, "to transfer 100 GiB without clients", measure(t, r, read(100<<30)), 0, time.Second)
	})
}

func TestWakeStartsRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wake, runs := make(chan struct{}, 1), atomic.Int32{}
		start(t, New(Config{}), Service{Name: "s", Interval: 1000 * time.Hour, Wake: wake, Delay: func() time.Duration { return time.Minute }, Pass: func(context.Context) (registry.Report, error) {
			runs.Add(1)
			return registry.Report{}, nil
		}})
		wake <- struct{}{}
		synctest.Wait()
		if n := runs.Load(); n != 1 {
			t.Errorf("%d runs", n)
		}
		time.Sleep(10*time.Minute + time.Second)
		if n := runs.Load(); n != 11 {
			t.Errorf("%d runs after ten times the delay", n)
		}
	})
}
