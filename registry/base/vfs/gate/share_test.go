package gate

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingFileLeavesSlotsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 8})
		began := time.Now()
		for range 100 {
			wantErrors(t, g.For("reads", "repeated").Do(t.Context(), takes(time.Hour), nil), ErrSilent)
		}
		for range 100 {
			g.For("closes", "repeated").Go(func() { time.Sleep(time.Hour) })
		}
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				wantErrors(t, g.For("reads", "popular").Do(t.Context(), takes(time.Hour), nil), ErrSilent)
			})
		}
		synctest.Wait()
		for _, kind := range []string{"reads", "closes"} {
			wantErrors(t, g.For(kind, "healthy").Do(t.Context(), takes(0), nil), nil)
		}
		if took := time.Since(began); took != maxAbandoned*time.Minute || g.Silence() > 0 {
			t.Errorf("the calls took %s, and other kinds are silent for %s", took, g.Silence())
		}
		callers.Wait()
		time.Sleep(101 * time.Hour)
		wantErrors(t, g.For("reads", "repeated").Do(t.Context(), takes(0), nil), nil)
		if synctest.Wait(); len(g.files) > 0 {
			t.Errorf("the gate remembers %d files", len(g.files))
		}
	})
}

func TestCallsOfSlowFileWaitForTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 4}).For("reads", "a")
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() { wantErrors(t, g.Do(t.Context(), takes(50*time.Second), nil), nil) })
		}
		callers.Wait()
	})
}

func TestManyHangingFilesFillOnlyTheirKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 2})
		for i, want := range []error{ErrAbandoned, ErrAbandoned, ErrNotBegun} {
			wantErrors(t, g.For("reads", "abc"[i:]).Do(t.Context(), takes(time.Hour), nil), want)
		}
		wantErrors(t, g.Do(t.Context(), takes(0), nil), nil)
		time.Sleep(time.Hour)
	})
}
