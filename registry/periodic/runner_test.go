package periodic

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// start repeats a service until the end of the test, or until stop is called.
func start(t *testing.T, r *Runner, s Service) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(r.Register(ctx, s))
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	synctest.Wait()
	return stop
}

// status returns the only service of the runner.
func status(t *testing.T, r *Runner) Status {
	t.Helper()
	all := r.Status(t.Context())
	if len(all) != 1 {
		t.Fatalf("%d services", len(all))
	}
	return all[0]
}

func TestFirstRunIsPostponed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int64
		pass := func(context.Context) (registry.Report, error) { runs.Add(1); return registry.Report{}, nil }
		start(t, New(Config{}), Service{Name: "s", Interval: time.Second, Postpone: time.Minute, Pass: pass})
		time.Sleep(59 * time.Second)
		early := runs.Load()
		time.Sleep(3 * time.Second)
		if early != 0 || runs.Load() == 0 {
			t.Errorf("%d runs before the minute, and %d after it", early, runs.Load())
		}
	})
}

func TestServiceRepeatsUntilCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		ctx, cancel := context.WithCancel(t.Context())
		begun, n := time.Now(), 0
		var gaps []time.Duration
		pass := func(context.Context) (registry.Report, error) {
			gaps = append(gaps, time.Since(begun))
			begun = time.Now()
			switch n++; {
			case n <= 3:
				return registry.Report{}, errors.New("no luck")
			case n == 6:
				cancel()
			}
			return registry.Report{}, nil
		}
		New(Config{Log: slog.New(slog.NewTextHandler(&log, nil))}).Register(ctx, Service{Name: "svc", Interval: time.Minute, Pass: pass})()
		if n != 6 {
			t.Errorf("%d runs", n)
		}
		for i, g := range gaps {
			if i == 0 && g > time.Minute || i > 0 && (g < 45*time.Second || g > 75*time.Second) {
				t.Errorf("run %d began after %s", i, g)
			}
		}
		if out := log.String(); strings.Count(out, "no luck") != 1 || strings.Count(out, "works again") != 1 || !strings.Contains(out, "service=svc") {
			t.Errorf("the log:\n%s", out)
		}
	})
}

func TestRequestedRunBeginsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("broken")
		r := New(Config{})
		stop := start(t, r, Service{Name: "s", Interval: 1000 * time.Hour, Pass: func(ctx context.Context) (registry.Report, error) {
			time.Sleep(time.Second)
			return registry.Report{Seen: 2, Done: 1, Kept: 1}, failure
		}})
		if s := status(t, r); s.State != Waiting || !s.LastRun.IsZero() || !s.NextRun.After(time.Now()) {
			t.Errorf("before the first run: %+v", s)
		}
		begun := time.Now()
		if err := r.RunNow(t.Context(), "s"); !errors.Is(err, failure) || time.Since(begun) != time.Second {
			t.Errorf("%v after %s", err, time.Since(begun))
		}
		if s := status(t, r); s.Report != (registry.Report{Seen: 2, Done: 1, Kept: 1}) || s.Error != "broken" || s.Took != time.Second || s.Failures != 1 || !s.LastRun.Equal(time.Now()) {
			t.Errorf("after the run: %+v", s)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := r.RunNow(short, "s"); err != nil || status(t, r).State != Running {
			t.Errorf("a long run: %v, %+v", err, status(t, r))
		}
		if err := r.RunNow(t.Context(), "x"); err == nil || !strings.Contains(err.Error(), "its services are s") {
			t.Errorf("an unknown service: %v", err)
		}
		stop()
		if len(r.Status(t.Context())) != 0 {
			t.Error("a stopped service is listed")
		}
	})
}

func TestRegisteredServiceObeysOperatorsBeforeItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{})
		ctx, cancel := context.WithCancel(t.Context())
		runs := 0
		run := r.Register(ctx, Service{Name: "s", Interval: time.Minute, Pass: func(context.Context) (registry.Report, error) {
			runs++
			return registry.Report{}, nil
		}})
		testkit.Must(t, r.Pause(ctx, "s"))
		var wg sync.WaitGroup
		wg.Go(run)
		time.Sleep(time.Hour)
		if s := status(t, r); s.State != Paused || runs != 0 {
			t.Errorf("%d runs, %+v", runs, s)
		}
		cancel()
		wg.Wait()
	})
}

func TestPausedServiceRunsAfterResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{})
		var runs atomic.Int32
		start(t, r, Service{Name: "s", Interval: time.Hour, Pass: func(ctx context.Context) (registry.Report, error) {
			runs.Add(1)
			<-ctx.Done()
			return registry.Report{}, ctx.Err()
		}})
		synctest.Sleep(time.Hour + time.Second)
		if s := status(t, r); s.State != Running || runs.Load() != 1 {
			t.Fatalf("%d runs, %+v", runs.Load(), s)
		}
		testkit.Must(t, r.Pause(t.Context(), "s"))
		synctest.Wait()
		if s := status(t, r); s.State != Paused || s.Error != errStopped.Error() || s.Failures != 0 {
			t.Errorf("after the pause: %+v", s)
		}
		if err := r.RunNow(t.Context(), "s"); !errors.Is(err, errPaused) {
			t.Errorf("run a paused service: %v", err)
		}
		synctest.Sleep(10 * time.Hour)
		if runs.Load() != 1 {
			t.Errorf("a paused service ran %d times", runs.Load()-1)
		}
		testkit.Must(t, r.Resume(t.Context(), "s"))
		synctest.Wait()
		if runs.Load() != 2 {
			t.Errorf("the service was due, but ran %d times after the pause", runs.Load()-1)
		}
	})
}

func TestRequiredServiceCannotBePaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{})
		start(t, r, Service{Name: "s", Interval: time.Hour, Required: true, Pass: func(context.Context) (registry.Report, error) { return registry.Report{}, nil }})
		if err := r.Pause(t.Context(), "s"); err == nil || status(t, r).State != Waiting {
			t.Errorf("%v %+v", err, status(t, r))
		}
	})
}

// openNodes returns the runners of two nodes with one database.
func openNodes(t *testing.T) (n1, n2 *Runner, leases *sqlstore.DB) {
	t.Helper()
	path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	return New(Config{Leases: db.Services, Node: "n1"}), New(Config{Leases: db.Services, Node: "n2"}), db
}

func TestClusterServiceRunsOncePerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2, _ := openNodes(t)
		var runs, running atomic.Int32
		s := Service{Name: "s", Interval: time.Hour, OncePerCluster: true, Pass: func(context.Context) (registry.Report, error) {
			runs.Add(1)
			if running.Add(1) > 1 {
				t.Error("two nodes run the service at the same time")
			}
			time.Sleep(5 * time.Minute) // longer than the lease, which must be renewed
			running.Add(-1)
			return registry.Report{Done: 7}, nil
		}}
		start(t, n1, s)
		start(t, n2, s)
		time.Sleep(10*time.Hour + 30*time.Minute)
		if n := runs.Load(); n < 9 || n > 10 { // every 65 to 67 minutes
			t.Errorf("%d runs in 10.5 hours", n)
		}
		time.Sleep(10 * time.Minute)
		one, two := status(t, n1), status(t, n2)
		if one.Node == "" || one.Node != two.Node || one.Report.Done != 7 || two.Report.Done != 7 {
			t.Errorf("the nodes show different runs:\n%+v\n%+v", one, two)
		}
	})
}

func TestPausedClusterServiceStopsOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2, _ := openNodes(t)
		s := Service{Name: "s", Interval: time.Hour, OncePerCluster: true, Pass: func(ctx context.Context) (registry.Report, error) {
			<-ctx.Done()
			return registry.Report{}, ctx.Err()
		}}
		stop := start(t, n1, s)
		time.Sleep(claimInterval + time.Second)
		start(t, n2, s)
		if err := n2.RunNow(t.Context(), "s"); err == nil || !strings.Contains(err.Error(), "node n1 runs the service now") {
			t.Errorf("a second run: %v", err)
		}
		testkit.Must(t, n2.Pause(t.Context(), "s"))
		time.Sleep(renewInterval + time.Second)
		if st := status(t, n1); st.State != Paused || st.Error != errStopped.Error() {
			t.Fatalf("after the pause: %+v", st)
		}
		if err := n1.RunNow(t.Context(), "s"); !errors.Is(err, errPaused) {
			t.Errorf("run a paused service: %v", err)
		}
		testkit.Must(t, n1.Resume(t.Context(), "s"))
		time.Sleep(2 * claimInterval)
		if st := status(t, n1); st.State != Running {
			t.Errorf("after the end of the pause: %+v", st)
		}
		stop()
		time.Sleep(2 * claimInterval)
		if st := status(t, n2); st.State != Running || st.Node != "n2" {
			t.Errorf("after the stop of n1: %+v", st)
		}
	})
}

// lostDatabase does not answer after the first lease.
type lostDatabase struct{ registry.ServiceLeases }

func (lostDatabase) RenewService(ctx context.Context, _ registry.ServiceLease, _ time.Duration) (bool, error) {
	<-ctx.Done()
	return false, ctx.Err()
}

func (lostDatabase) FinishService(context.Context, registry.ServiceLease, registry.ServiceResult, time.Duration) error {
	return errors.New("no answer")
}

func TestRunEndsBeforeAnotherNodeTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2, db := openNodes(t)
		n1.config.Leases = lostDatabase{db.Services}
		var ended, begun time.Time
		var late error
		start(t, n1, Service{Name: "s", Interval: time.Hour, OncePerCluster: true, Pass: func(ctx context.Context) (registry.Report, error) {
			<-ctx.Done()
			ended = time.Now()
			time.Sleep(10 * time.Minute)
			late = db.Caches.QueueImage(context.WithoutCancel(ctx), "image", 0)
			return registry.Report{}, nil
		}})
		time.Sleep(claimInterval)
		start(t, n2, Service{Name: "s", Interval: time.Hour, OncePerCluster: true, Pass: func(context.Context) (registry.Report, error) {
			begun = time.Now()
			return registry.Report{}, nil
		}})
		synctest.Sleep(15 * time.Minute)
		if ended.IsZero() || !begun.After(ended) {
			t.Errorf("the run of n1 ended at %s, and that of n2 began at %s", ended, begun)
		}
		if !errors.Is(late, registry.ErrLeaseLost) {
			t.Errorf("a write of n1 after that: %v", late)
		}
	})
}

// During the first seconds of a node, a copied database is no reason for a warning. Later it is.
func TestWarningFollowsDebugMessageWithTheSameText(t *testing.T) {
	var log bytes.Buffer
	last := ""
	for _, err := range []error{registry.ErrUnconfirmed, registry.ErrCopiedDatabase, registry.ErrCopiedDatabase} {
		last = logRun(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), outcome{err: err}, last)
	}
	if n := strings.Count(log.String(), "level=WARN"); n != 1 {
		t.Errorf("%d warnings: %s", n, &log)
	}
}
