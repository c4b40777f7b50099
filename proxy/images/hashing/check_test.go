package hashing

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// unchecked is an image of a Glance whose reads a test counts and delays.
type unchecked struct {
	*bench
	m     image.Image
	read  atomic.Int64
	delay time.Duration
}

func (b *bench) unchecked(data, hashed []byte) *unchecked {
	return &unchecked{bench: b, m: b.foreign(data, func(m *image.Image) {
		m.HashAlgo, m.HashValue, m.Checksum = new("sha512"), new(sha512Of(hashed)), new(md5Of(hashed))
	})}
}

func (u *unchecked) follow() Check {
	u.t.Helper()
	c, err := u.source.Resolver.FindCopies(u.t.Context(), u.m)
	if err != nil || !IsUnchecked(c) {
		u.t.Fatalf("the image needs no check: %v", err)
	}
	return u.Follow(c, func(ctx context.Context, off, n int64) (chunk.Body, error) {
		if err := pause.For(ctx, u.delay); err != nil {
			return nil, err
		}
		u.read.Add(n)
		return u.cache.Open(ctx, c.Object, off, n)
	})
}

func TestReadersShareVerdictOfOneJob(t *testing.T) {
	data := backendtest.MakeData(300)
	for want, hashed := range map[error][]byte{nil: data, origin.ErrWrongHash: data[1:]} {
		synctest.Test(t, func(t *testing.T) {
			other := newBench(t, nil)
			u := newBench(t, func(s *settings) {
				s.TellNodes = func(ctx context.Context, message []byte) { _, _ = other.Answer(ctx, message) }
			}).unchecked(data, hashed)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			for _, c := range []Check{u.follow(), u.follow(), u.follow()} {
				if err := c.Wait(ctx); !errors.Is(err, want) {
					t.Errorf("%v, want %v", err, want)
				}
			}
			if u.read.Load() != 300 || other.Rejected(u.m.ID).IsZero() != (want == nil) {
				t.Errorf("%d bytes were read; the other node has rejected at %v", u.read.Load(), other.Rejected(u.m.ID))
			}
		})
	}
}

// The store would send the chunks again for the slow reader.
func TestHashDoesNotRunAheadOfReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, nil).unchecked(data, data)
		allowed, err := u.follow().Allow(t.Context(), 2*geometry.ChunkSize+1)
		synctest.Wait()
		if err != nil || allowed != 3*geometry.ChunkSize || u.read.Load() != 2*geometry.ChunkSize {
			t.Errorf("%d bytes are allowed, and %d were read: %v", allowed, u.read.Load(), err)
		}
	})
}

func TestHashesWithoutReaderContinueAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, data := newBench(t, nil), backendtest.MakeData(300)
		for range maxHurried + 2 {
			u := b.unchecked(data, data)
			u.delay = time.Minute
			began := time.Now()
			for range 3 {
				if err := u.follow().Finish(t.Context(), time.Second); !errors.Is(err, ErrUnchecked) {
					t.Error(err)
				}
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("the callers have waited for %s", took)
			}
		}
		time.Sleep(time.Hour)
		if got := b.Stats().Matched; got != maxHurried {
			t.Errorf("%d images were hashed", got)
		}
	})
}

func TestHashKeepsProgressAfterFailedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, nil).unchecked(data, data)
		c := u.follow()
		_, err := c.Allow(t.Context(), 2*geometry.ChunkSize)
		testkit.Must(t, err)
		u.cache.Source = sourceFunc(func(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
			return nil, chunk.ErrUnavailable
		})
		if err := c.Wait(t.Context()); !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("without the store: %v", err)
		}
		u.cache.Source = u.source.Reader
		u.read.Store(0)
		if err := u.follow().Wait(t.Context()); err != nil || u.read.Load() != 300-2*geometry.ChunkSize {
			t.Errorf("%d bytes were read: %v", u.read.Load(), err)
		}
	})
}

func TestCheckUsesPresentRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, nil).unchecked(data, data)
		u.follow()
		u.m.HashValue = new(sha512Of(nil))
		if err := u.follow().Wait(t.Context()); !errors.Is(err, origin.ErrWrongHash) {
			t.Error(err)
		}
	})
}

// refetchingCache has fetched the first chunk again, and has got zeros.
type refetchingCache struct{ *origintest.Cache }

func (refetchingCache) Digests(_ chunk.Key, count int) iter.Seq2[int, chunk.Segment] {
	s := chunk.NewSegment(count)
	s.SetZero(0)
	return func(yield func(int, chunk.Segment) bool) { yield(0, s) }
}

func TestChunkThatChangesDuringHashIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, func(s *settings) { s.Cache = refetchingCache{s.Cache.(*origintest.Cache)} }).unchecked(data, data)
		if err := u.follow().Wait(t.Context()); err == nil || u.Rejected(u.m.ID).IsZero() {
			t.Errorf("the download may end or continue: %v", err)
		}
		u.follow() // the location has no mark, because it has sent the correct data too
	})
}

func TestSlowReaderOutlivesFailureOfAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, nil).unchecked(data, data)
		slow := u.follow()
		u.cache.Source = sourceFunc(func(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
			return nil, chunk.ErrUnavailable
		})
		if err := u.follow().Wait(t.Context()); !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("without the store: %v", err)
		}
		u.cache.Source = u.source.Reader
		testkit.Must(t, slow.Wait(t.Context()))
	})
}

// refusingRegistry answers as for a deleted image, whose data a hold keeps.
type refusingRegistry struct{ registry.Registry }

func (refusingRegistry) SaveHashes(context.Context, []registry.HashedData) ([]error, error) {
	return []error{image.Errorf(image.NotFound, "no such image")}, nil
}

func TestResultForDeletedImageDoesNotExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(300)
		u := newBench(t, func(s *settings) { s.Registry = refusingRegistry{s.Registry} }).unchecked(data, data)
		for range 3 {
			c := u.follow()
			testkit.Must(t, c.Finish(t.Context(), time.Minute))
			u.cache.Drop(c.job.object.Key)
			time.Sleep(time.Hour)
		}
		if got := u.read.Load(); got != 300 {
			t.Errorf("%d bytes were read", got)
		}
	})
}
