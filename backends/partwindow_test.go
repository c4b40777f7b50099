package backends_test

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// pacedServer receives parts in simulated time. Its rates are MiB per second.
type pacedServer struct {
	each, total float64
	accepts     int   // more requests at once get "slow down"; 0: any number
	refusal     error // replaces "slow down"
	fallback    *backends.Fallback
	awaitsRoom  bool // the client calls AwaitRoom
	buffers     bool // a proxy takes each body at once

	mu                                     sync.Mutex
	running, most, refused, requests, load int
}

func (s *pacedServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.accepts > 0 && s.running >= s.accepts {
		s.refused++
		return nil, cmp.Or(s.refusal, backends.ErrSlowDown)
	}
	s.running++
	s.most, s.requests, s.load = max(s.most, s.running), s.requests+1, s.load+s.running
	for range r.ContentLength / mib {
		rate := min(s.each, s.total/float64(s.running))
		s.mu.Unlock()
		time.Sleep(time.Duration(float64(time.Second) / rate))
		if !s.buffers {
			_, _ = r.Body.Read(oneMiB)
		}
		s.mu.Lock()
	}
	s.running--
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func (s *pacedServer) newWindow(part int64, basic int) *backends.PartWindow {
	s.fallback = backends.NewFallback(backends.DefaultTimeout, func() {})
	return backends.NewPartWindow(part, basic, s.fallback)
}

var oneMiB = make([]byte, mib)

type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) { return len(p), nil }

func (s *pacedServer) upload(ctx context.Context, w *backends.PartWindow, part int64, parts int) error {
	g := backends.PartGroup{Window: w, PartSize: part}
	for range parts {
		if s.awaitsRoom {
			g.AwaitRoom(part)
		}
		time.Sleep(time.Millisecond) // the client sends the part
		g.Start(ctx, part, func(ctx context.Context, c backends.Call) error {
			_, err := backends.Retries{}.Call(ctx, func() (any, error) {
				return nil, s.fallback.Do(ctx, c, func() error {
					r, _ := http.NewRequestWithContext(ctx, http.MethodPut, "/", endlessBody{})
					r.ContentLength = part
					resp, err := backends.MeasureParts(s).RoundTrip(r)
					if err != nil {
						return err
					}
					return resp.Body.Close()
				})
			})
			return err
		})
	}
	return g.Wait()
}

func TestWindowSendsAsManyPartsAsHelp(t *testing.T) {
	for name, c := range map[string]struct {
		server         *pacedServer
		part           int64
		uploads, parts int
		rate           float64 // at least
		mean, most     int     // requests at once
	}{
		"no limit":            {&pacedServer{each: 5, total: 1e6}, 16, 1, 64, 75, 32, 32},
		"large parts":         {&pacedServer{each: 5, total: 1e6}, 64, 1, 16, 55, 16, 16},
		"limit":               {&pacedServer{each: 50, total: 50}, 16, 1, 500, 49, 5, 16},
		"limit, large parts":  {&pacedServer{each: 50, total: 50}, 64, 1, 100, 49, 1, 4},
		"limit at 10":         {&pacedServer{each: 5, total: 50}, 16, 1, 500, 47, 14, 32},
		"limit, four uploads": {&pacedServer{each: 50, total: 50}, 16, 4, 500, 49, 20, 64},
		"near the timeout":    {&pacedServer{each: 2, total: 2}, 16, 1, 50, 1.9, 4, 4},
		"slow down":           {&pacedServer{each: 5, total: 1e6, accepts: 6}, 16, 1, 500, 15, 6, 6},
		"one slow request":    {&pacedServer{each: 1, total: 1e6, accepts: 1}, 64, 1, 200, 0.9, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, began := c.server, time.Now()
				w := s.newWindow(c.part*mib, 4)
				errs := make([]error, c.uploads)
				var all sync.WaitGroup
				for i := range errs {
					all.Go(func() { errs[i] = s.upload(t.Context(), w, c.part*mib, c.parts) })
				}
				all.Wait()
				testkit.Must(t, errors.Join(errs...))
				rate, mean := float64(int64(s.requests)*c.part)/time.Since(began).Seconds(), s.load/s.requests
				if rate < c.rate || mean > c.mean || s.most > c.most || s.refused > s.requests {
					t.Errorf("%.1f MiB/s, %d requests at once, at most %d, %d refused", rate, mean, s.most, s.refused)
				}
			})
		})
	}
}

func TestNarrowWindowDoesNotGrow(t *testing.T) {
	for _, c := range []struct{ part, limit, want int }{{16, 4, 4}, {32, 4, 2}, {16, 1, 1}} {
		synctest.Test(t, func(t *testing.T) {
			s, part := &pacedServer{each: 5, total: 1e6}, int64(c.part)*mib
			w := s.newWindow(part, c.limit)
			w.KeepNarrow()
			if err := s.upload(t.Context(), w, part, 50); err != nil || s.most != c.want {
				t.Errorf("%+v: %d requests at once, %v", c, s.most, err)
			}
		})
	}
}

func TestNoPartIsSentAfterAnError(t *testing.T) {
	g, sent := backends.PartGroup{Window: new(pacedServer).newWindow(64*mib, 1)}, 0
	for range 3 {
		g.Start(t.Context(), 1, func(context.Context, backends.Call) error { sent++; return backends.ErrFull })
	}
	if err := g.Wait(); !errors.Is(err, backends.ErrFull) || sent != 1 {
		t.Errorf("%d parts were sent: %v", sent, err)
	}
}

func TestRefusedPartsNeedNoRetries(t *testing.T) {
	for basic, accepts := range map[int]int{4: 10, 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := &pacedServer{each: 5, total: 1e6, accepts: accepts, refusal: backends.ErrUnavailable}
			err := s.upload(t.Context(), s.newWindow(16*mib, basic), 16*mib, 200)
			if err != nil || s.refused == 0 || s.refused > 30 {
				t.Errorf("%d connections: %d parts were refused: %v", accepts, s.refused, err)
			}
		})
	}
}

func TestUploadHoldsOnlyWhatItsStoreTakesInTime(t *testing.T) {
	for name, c := range map[string]struct {
		server *pacedServer
		part   int64
		most   int
		rate   float64
	}{
		"narrow":            {&pacedServer{each: 2.4, total: 2.4}, 64, 1, 2.3},
		"less narrow":       {&pacedServer{each: 5, total: 5}, 64, 3, 4.9},
		"buffering proxy":   {&pacedServer{each: 5, total: 5, buffers: true}, 64, 1, 4.9},
		"wide":              {&pacedServer{each: 5, total: 1e6}, 16, 32, 75},
		"wide, large parts": {&pacedServer{each: 5, total: 1e6}, 64, 16, 48},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := c.server, time.Now()
			s.awaitsRoom = true
			err := s.upload(t.Context(), s.newWindow(c.part*mib, 4), c.part*mib, int(1024/c.part))
			if rate := 1024 / time.Since(began).Seconds(); err != nil || s.most > c.most || rate < c.rate {
				t.Errorf("%s: %d parts at once, %.1f MiB/s: %v", name, s.most, rate, err)
			}
		})
	}
}

func TestUploadBeginsWithRoomOfLastOne(t *testing.T) {
	for name, c := range map[string]struct {
		total         float64
		pause         time.Duration
		uploads, most int
	}{
		"wide store":        {1e6, 0, 1, 4},
		"narrow store":      {2.4, 0, 1, 1},
		"after a pause":     {1e6, time.Hour, 1, 1},
		"beside each other": {1e6, 0, 3, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &pacedServer{each: 5, total: c.total, awaitsRoom: true}
			w := s.newWindow(64*mib, 1)
			testkit.Must(t, s.upload(t.Context(), w, 64*mib, 4))
			time.Sleep(c.pause)
			var all sync.WaitGroup
			for range c.uploads {
				all.Go(func() { _ = s.upload(t.Context(), w, 64*mib, 4) }) // the server refuses nothing
			}
			time.Sleep(time.Second / 10)
			s.mu.Lock()
			running := s.running
			s.mu.Unlock()
			// The first of several uploads can have started its second part before the others begin.
			if all.Wait(); running != c.most && (c.uploads == 1 || running > c.most+1) {
				t.Errorf("%s: %d parts begin at once, want %d", name, running, c.most)
			}
		})
	}
}

func TestSmallerPartsShareTheWindow(t *testing.T) {
	for name, c := range map[string]struct {
		server   *pacedServer
		isNarrow bool
		most     int
		within   time.Duration
	}{
		"wide store":      {server: &pacedServer{each: 5, total: 1e6}, most: 10, within: 8 * time.Second},
		"narrow store":    {server: &pacedServer{each: 1.3, total: 1.3}, most: 2, within: 190 * time.Second},
		"buffering proxy": {server: &pacedServer{each: 2, total: 2, buffers: true}, most: 2, within: 125 * time.Second},
		"one request":     {server: &pacedServer{each: 5, total: 5, accepts: 1}, most: 1, within: time.Minute},
		"narrow window":   {server: &pacedServer{each: 5, total: 1e6}, isNarrow: true, most: 1, within: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := c.server, time.Now()
			s.awaitsRoom = true
			w := s.newWindow(64*mib, 1)
			if c.isNarrow {
				w.KeepNarrow()
			}
			err := s.upload(t.Context(), w, 24*mib, 10)
			if took := time.Since(began); err != nil || s.most != c.most || took > c.within {
				t.Errorf("%s: %d parts at once, %v: %v", name, s.most, took, err)
			}
		})
	}
}
