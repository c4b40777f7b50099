package gate

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func takes(d time.Duration) func() error {
	return func() error {
		time.Sleep(d)
		return nil
	}
}

func wantErrors(t *testing.T, err error, all ...error) {
	t.Helper()
	for _, want := range all {
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestCallersLeaveSilentFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 1})
		late := make(chan int, 1)
		_, err := g.Get(t.Context(), func() (int, error) { return 7, takes(time.Hour)() }, func(n int) { late <- n })
		wantErrors(t, err, ErrSilent, ErrAbandoned)
		never := func() { t.Error("a call that has not begun needs no cleanup") }
		wantErrors(t, g.Do(t.Context(), takes(0), never), ErrSilent, ErrNotBegun)
		if got := g.Silence(); got != 2*time.Minute {
			t.Errorf("silent for %s", got)
		}
		g.Go(func() { late <- 8 })
		if first, second := <-late, <-late; first != 7 || second != 8 {
			t.Errorf("got %d and %d", first, second)
		}
		wantErrors(t, g.Do(t.Context(), takes(0), never), nil)
		if got := g.Silence(); got != 0 {
			t.Errorf("still silent for %s", got)
		}
	})
}

func TestCallersLeaveWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 1})
		for _, want := range []error{ErrAbandoned, ErrNotBegun} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			wantErrors(t, g.Do(ctx, takes(time.Hour), nil), context.DeadlineExceeded, want)
			cancel()
		}
		time.Sleep(time.Hour)
	})
}

func TestCallersStayInMovingQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{Calls: 2})
		began := time.Now()
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() { wantErrors(t, g.Do(t.Context(), takes(50*time.Second), nil), nil) })
		}
		callers.Wait()
		if took := time.Since(began); took != 500*time.Second {
			t.Errorf("took %s", took)
		}
	})
}

func TestLongCallContinuesWhileProbesGetAnswers(t *testing.T) {
	for _, c := range []struct {
		probe, call, wait time.Duration
		want              error
	}{
		{time.Second, 10 * time.Minute, 10 * time.Minute, nil},
		{time.Hour, 10 * time.Minute, time.Minute, ErrAbandoned},
		{time.Second, time.Hour, 15 * time.Minute, ErrAbandoned},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := New(Config{Probe: func() { time.Sleep(c.probe) }})
			began := time.Now()
			wantErrors(t, g.DoLong(t.Context(), takes(c.call), nil), c.want)
			if took := time.Since(began); took != c.wait {
				t.Errorf("%+v: took %s", c, took)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestRepeatedCallsShareOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{FailFast: true, Probe: func() { time.Sleep(time.Hour) }})
		g.Probe()
		time.Sleep(30 * time.Second)
		wantErrors(t, g.Do(t.Context(), takes(time.Hour), nil), ErrSilent, ErrAbandoned)
		wantErrors(t, g.Do(t.Context(), takes(time.Hour), nil), ErrSilent, ErrNotBegun)
		if got := g.Silence(); got != time.Minute {
			t.Errorf("the callers have left after %s", got)
		}
		time.Sleep(time.Hour)
		wantErrors(t, g.Do(t.Context(), takes(0), nil), nil)
	})
}

// pausingContext stops the caller of a gate while it waits.
type pausingContext struct {
	context.Context
	pause func()
}

func (c pausingContext) Done() <-chan struct{} {
	c.pause()
	return nil
}

func TestPausedProcessBlamesNoFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := pausingContext{t.Context(), sync.OnceFunc(func() { time.Sleep(time.Hour) })}
		wantErrors(t, New(Config{}).Do(ctx, takes(time.Hour+time.Second), nil), nil)
		time.Sleep(time.Second)
	})
}

func BenchmarkDo(b *testing.B) {
	g := New(Config{})
	for b.Loop() {
		g.Do(b.Context(), func() error { return nil }, nil)
	}
}
