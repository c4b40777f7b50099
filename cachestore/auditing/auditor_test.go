package auditing

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

var geometry = chunk.Geometry{ChunkSize: 1 << 20, ChunksPerExtent: 4}

type chunkID struct {
	key   chunk.Key
	index int
}

// countingCache has two objects, and counts how often each chunk is verified. Chunk 7 of each
// object is not cached, and chunk 8 is damaged.
type countingCache map[chunkID]int

func (countingCache) Objects() []chunk.Object {
	return []chunk.Object{{Key: "a", Size: 400<<20 + 1}, {Key: "b", Size: 200 << 20}}
}

func (countingCache) IsResident(_ chunk.Object, index int) bool { return index != 7 }

func (c countingCache) VerifyCopies(_ context.Context, o chunk.Object, index int) (int, error) {
	c[chunkID{o.Key, index}]++
	if index == 8 {
		return 1, nil
	}
	return 0, nil
}

// Restore fails for the object b.
func (c countingCache) Restore(_ context.Context, o chunk.Object, index int) (bool, error) {
	if index != 8 {
		return false, errors.New("the chunk is not damaged")
	}
	if o.Key == "b" {
		return false, errAway
	}
	return true, nil
}

var errAway = errors.New("the image store is away")

// check returns an error of the test unless each cached chunk was verified n times.
func (c countingCache) check(t *testing.T, n int) {
	t.Helper()
	if len(c) != 401+200-2 {
		t.Errorf("%d chunks were verified", len(c))
	}
	for id, got := range c {
		if got != n {
			t.Errorf("%v was verified %d times, want %d", id, got, n)
		}
	}
}

func TestEachChunkIsReadOncePerPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, file := countingCache{}, filepath.Join(t.TempDir(), "audit")
		var total Result
		c := Config{Cache: cache, Geometry: geometry, Period: 1000 * time.Hour, File: file}
		run := func(a *Auditor, most int) (r Result) {
			t.Helper()
			r, err := a.RunOnce(t.Context())
			if errors.Is(err, errAway) != (r.Removed > 0) || r.Read > most {
				t.Errorf("%+v in one run, %v", r, err)
			}
			total.Repaired += r.Repaired
			total.Removed += r.Removed
			return r
		}
		a := New(c)
		run(a, 0) // the first period begins
		for range 40 {
			time.Sleep(10 * time.Hour)
			run(a, 30)
		}
		a = New(c) // after a restart
		time.Sleep(300 * time.Hour)
		run(a, 300)
		for range 30 {
			time.Sleep(10 * time.Hour)
			run(a, 30)
		}
		cache.check(t, 1)
		if total.Repaired != 1 || total.Removed != 1 || a.Repaired() > 1 {
			t.Errorf("%+v", total)
		}
		time.Sleep(5000 * time.Hour) // the node was stopped
		run(New(c), 599)
		cache.check(t, 2)
	})
}

func TestRequestedAuditReadsAllChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, file := countingCache{}, filepath.Join(t.TempDir(), "audit")
		c := Config{Cache: cache, Geometry: geometry, Period: 1000 * time.Hour, File: file}
		a := New(c)
		if r, err := a.RunOnce(t.Context()); r.Read > 0 || err != nil || a.FullAudit() != (Progress{}) {
			t.Errorf("without a request: %+v, %v", r, err)
		}
		a.RequestFullAudit()
		if p := a.FullAudit(); p != (Progress{Pending: true}) {
			t.Errorf("before the run: %+v", p)
		}
		ctx, cancel := context.WithTimeout(pause.WithLimiter(t.Context(), slowLimiter{}), 5*time.Minute)
		defer cancel()
		if _, err := a.RunOnce(ctx); err == nil {
			t.Error("the node did not stop")
		}
		if p := a.FullAudit(); p.Pending || p.Error == "" || p.Total != 598<<20+1 || p.Bytes < 290<<20 || p.Bytes > 302<<20 {
			t.Errorf("after 5 minutes at 1 MiB/s: %+v", p)
		}
		if _, err := New(c).RunOnce(t.Context()); err != nil && !errors.Is(err, errAway) { // after a restart
			t.Error(err)
		}
		if len(cache) != 599 {
			t.Errorf("%d chunks were verified", len(cache))
		}
		clear(cache)
		a.RequestFullAudit()
		if _, err := a.RunOnce(t.Context()); !errors.Is(err, errAway) {
			t.Error(err)
		}
		cache.check(t, 1)
		if p := a.FullAudit(); p.Bytes != p.Total || p.Result != (Result{599, 1, 1}) {
			t.Errorf("at the end: %+v", p)
		}
	})
}

// slowLimiter allows 1 MiB per second.
type slowLimiter struct{}

func (slowLimiter) WaitRequest(ctx context.Context) error { return context.Cause(ctx) }

func (slowLimiter) WaitBytes(ctx context.Context, n int64) error {
	return pause.For(ctx, time.Duration(n)*time.Second>>20)
}

func TestInterruptedAuditContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := countingCache{}
		a := New(Config{Cache: cache, Geometry: geometry, Period: 1000 * time.Hour, File: filepath.Join(t.TempDir(), "audit")})
		if _, err := a.RunOnce(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(1000 * time.Hour)
		ctx, cancel := context.WithTimeout(pause.WithLimiter(t.Context(), slowLimiter{}), 5*time.Minute)
		defer cancel()
		r, err := a.RunOnce(ctx)
		if err == nil || r.Read < 290 || r.Read > 302 {
			t.Errorf("%d chunks of 1 MiB in 5 minutes at 1 MiB/s, %v", r.Read, err)
		}
		if _, err := a.RunOnce(t.Context()); err != nil && !errors.Is(err, errAway) {
			t.Fatal(err)
		}
		if again := a.Bytes()>>20 - 599; again > 20 {
			t.Errorf("%d chunks were read again", again)
		}
		if len(cache) != 599 {
			t.Errorf("%d chunks were verified", len(cache))
		}
	})
}
