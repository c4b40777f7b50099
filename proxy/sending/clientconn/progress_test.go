package clientconn

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func newTestBodies(most int) *Bodies {
	return NewBodies(PauseLimits{
		PauseAfter: 30 * time.Second, MinRate: 1024, MaxPause: 15 * time.Minute, MaxPaused: most,
	})
}

func ignoreInterrupt() {}

// Each case is a list of waits for the client, with the number of bytes after each wait.
func TestTransferEndsAfterMaximumPause(t *testing.T) {
	type wait struct {
		time  time.Duration
		bytes int64
	}
	repeat := func(n int, w ...wait) (all []wait) {
		for range n {
			all = append(all, w...)
		}
		return all
	}
	for name, c := range map[string]struct {
		waits []wait
		cut   bool
	}{
		"one pause":                     {[]wait{{14 * time.Minute, 1 << 20}, {time.Second, 1 << 20}}, false},
		"too long":                      {[]wait{{15 * time.Minute, 0}}, true},
		"many pauses with data between": {repeat(20, wait{10 * time.Minute, 1 << 20}, wait{time.Second, 1 << 20}), false},
		"always slow enough":            {repeat(10_000, wait{time.Second, 1500}), false},
		"dripping":                      {repeat(1000, wait{time.Second, 1}), true},
		"dripping with long waits":      {repeat(10, wait{2 * time.Minute, 100}), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newTestBodies(10).NewProgress("p", nil, ignoreInterrupt)
				defer p.Stop()
				var err error
				for _, w := range c.waits {
					if left := time.Until(p.StartWait()); left < w.time && !c.cut {
						t.Fatalf("the client may pause for %s, it needs %s", left, w.time)
					}
					time.Sleep(w.time)
					if err = p.EndWait(w.bytes); err != nil {
						break
					}
				}
				if errors.Is(err, errClientTooSlow) != c.cut {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

func TestSlowSteadyUploadSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer server.Close()
		defer client.Close() // not earlier: reads from a pipe then fail, also at the end of the body
		const parts, size = 10, 1 << 20
		all := newTestBodies(10)
		b := all.NewReader(server, io.LimitReader(server, parts*size), parts*size, "p", nil)
		defer b.Stop()
		go func() {
			for range parts { // together longer than the maximum pause
				time.Sleep(all.limits.MaxPause / 2)
				if _, err := client.Write(make([]byte, size)); err != nil {
					return
				}
			}
		}()
		if n, err := io.Copy(io.Discard, b); n != parts*size || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}

func TestExcessPausedTransfersOfLargestProjectAreCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTestBodies(4)
		var mu sync.Mutex // each transfer is cut by its own goroutine
		var cut []string
		for i, project := range []string{"honest", "greedy", "greedy", "greedy", "greedy", "other", "greedy"} {
			p := all.NewProgress(project, nil, func() {
				mu.Lock()
				defer mu.Unlock()
				cut = append(cut, fmt.Sprint(project, i))
			})
			defer p.Stop()
			p.StartWait()
			time.Sleep(time.Minute)
		}
		synctest.Wait()
		if got := fmt.Sprint(cut); got != "[greedy1 greedy2 greedy3]" {
			t.Errorf("these were cut: %s", got)
		}
	})
}

func TestResumedTransferIsNotCountedAsPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTestBodies(4)
		p := all.NewProgress("p", nil, ignoreInterrupt)
		p.StartWait()
		synctest.Sleep(time.Minute)
		if all.Paused() != 1 {
			t.Error("a pause of a minute is not counted")
		}
		if err := p.EndWait(1 << 20); err != nil || all.Paused() != 0 {
			t.Errorf("%d transfers are paused after data arrived, %v", all.Paused(), err)
		}
		p.StartWait()
		time.Sleep(time.Minute)
		p.Stop()
		synctest.Wait()
		if all.Paused() != 0 {
			t.Error("a transfer that is over counts as paused")
		}
	})
}
