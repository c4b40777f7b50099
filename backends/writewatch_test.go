package backends_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
)

// condition describes a refusingStore.
type condition struct {
	write, read error
	free, total int64 // total 0: the store does not tell
}

type refusingStore struct {
	*mem.Store
	condition atomic.Pointer[condition]
	created   atomic.Int64
}

func (s *refusingStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	s.created.Add(1)
	w, err := s.Store.Create(ctx, key, size)
	if refusal := s.condition.Load().write; refusal != nil {
		w = refusingWriter{w, refusal}
	}
	return w, err
}

func (s *refusingStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	if err := s.condition.Load().read; err != nil {
		return backends.Info{}, err
	}
	return s.Store.Stat(ctx, at)
}

func (s *refusingStore) Space(context.Context) (free, total int64, err error) {
	if c := s.condition.Load(); c.total > 0 {
		return c.free, c.total, nil
	}
	return 0, 0, errors.ErrUnsupported
}

type refusingWriter struct {
	backends.Writer
	err error
}

func (w refusingWriter) Write([]byte) (int, error) { return 0, w.err }

type watchedWrites struct {
	*backends.WriteWatch
	t     *testing.T
	store *refusingStore
	log   testkit.Log
}

// withWriteWatch runs test in virtual time, and checks that no test object stays.
func withWriteWatch(t *testing.T, trial bool, test func(*watchedWrites)) {
	synctest.Test(t, func(t *testing.T) {
		w := &watchedWrites{t: t, store: &refusingStore{Store: mem.New("m")}}
		w.store.condition.Store(&condition{})
		var s backends.Store = w.store
		if trial {
			s = backends.KeepData(s)
		}
		w.WriteWatch = backends.NewWriteWatch(s, slog.New(slog.NewTextHandler(&w.log, nil)))
		go w.Run(t.Context(), true)
		synctest.Wait()
		test(w)
		if n := w.store.Len(); n > 0 {
			t.Errorf("%d objects stay", n)
		}
		testkit.Must(t, s.Pending(t.Context(), func(backends.Locator, time.Time) error { return errors.New("an upload stays") }))
	})
}

// expect changes the store, and checks the result after half a minute.
func (w *watchedWrites) expect(c condition, want backends.Refusal) {
	w.t.Helper()
	w.store.condition.Store(&c)
	synctest.Sleep(30 * time.Second)
	if got := w.Health().Refusal; got != want {
		w.t.Errorf("%+v: the refusal is %q, want %q", c, got, want)
	}
}

func TestRefusalEndsWithoutAnUpload(t *testing.T) {
	for want, err := range map[backends.Refusal]error{
		backends.RefusalFull: backends.ErrFull, backends.RefusalReadOnly: backends.ErrNotWritable, backends.RefusalUnknown: backends.ErrUnavailable,
	} {
		withWriteWatch(t, false, func(w *watchedWrites) {
			w.Note(err, 100)
			w.expect(condition{write: err}, want)
			w.expect(condition{}, "")
			tests := w.store.created.Load()
			w.expect(condition{}, "")
			if w.store.created.Load() != tests || w.log.Count("ERROR") != 1 || w.log.Count("takes data again") != 1 {
				t.Errorf("%d tests after the end, and the log: %s", w.store.created.Load()-tests, &w.log)
			}
		})
	}
}

func TestLimitOfOneUploadIsNoRefusal(t *testing.T) {
	withWriteWatch(t, false, func(w *watchedWrites) {
		w.Note(backends.ErrOverLimit, 100)
		w.expect(condition{write: backends.ErrOverLimit}, "")
		w.Note(backends.ErrFull, 1<<40)
		w.expect(condition{free: 1 << 30, total: 1 << 30}, "")
		if text := w.log.String(); text != "" {
			t.Error(text)
		}
	})
}

func TestOutageIsNoRefusal(t *testing.T) {
	withWriteWatch(t, false, func(w *watchedWrites) {
		w.Note(backends.ErrUnavailable, 100)
		w.expect(condition{write: backends.ErrUnavailable, read: backends.ErrUnavailable}, "")
		during := w.Health()
		if w.expect(condition{}, ""); !during.Fails || w.Health().Fails {
			t.Errorf("during the outage %+v, and afterwards %+v", during, w.Health())
		}
	})
}

func TestTrialWritesNoTestObject(t *testing.T) {
	withWriteWatch(t, true, func(w *watchedWrites) {
		w.Note(backends.ErrFull, 100)
		w.expect(condition{write: backends.ErrFull, total: 1 << 30}, backends.RefusalFull)
		if w.expect(condition{}, ""); w.store.created.Load() > 0 {
			t.Error("the trial has begun an upload")
		}
	})
}

func TestShortFaultOfWritesIsNoRefusal(t *testing.T) {
	withWriteWatch(t, false, func(w *watchedWrites) {
		time.Sleep(9 * time.Second) // the next round begins during the fault
		w.store.condition.Store(&condition{write: backends.ErrUnavailable})
		w.Note(backends.ErrUnavailable, 100)
		time.Sleep(2 * time.Second)
		if w.expect(condition{}, ""); w.log.String() != "" {
			t.Error(w.log.String())
		}
	})
}

func TestFreeSpaceWarnsBeforeAnUploadFails(t *testing.T) {
	withWriteWatch(t, false, func(w *watchedWrites) {
		w.expect(condition{free: 50 << 20, total: 1 << 30}, "")
		if !w.Health().IsNearlyFull() || w.log.Count("WARN", "nearly full") != 1 || w.store.created.Load() > 0 {
			t.Errorf("%+v after %d tests: %s", w.Health(), w.store.created.Load(), &w.log)
		}
		w.expect(condition{write: backends.ErrFull, total: 1 << 30}, backends.RefusalFull)
	})
}

func TestLargeStoreIsNearlyFullWhenItsAlertFires(t *testing.T) {
	for free, want := range map[int64]bool{7 << 30: true, 10<<30 - 1: true, 10 << 30: false} {
		if got := (backends.WriteHealth{HasSpace: true, Free: free, Total: 100 << 30}).IsNearlyFull(); got != want {
			t.Errorf("%d bytes are free: %t", free, got)
		}
	}
}
