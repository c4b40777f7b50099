package origin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

func TestTransferDoesNotReadLongHoles(t *testing.T) {
	p := newPair(t, nil)
	const size = 20*64 + 10
	data := make([]byte, size)
	for _, at := range []int{0, 8 * 64, 10 * 64} { // between holes of 7, 1 and 10 chunks
		data[at] = 1
	}
	for hashed, want := range map[bool][]int64{false: {0}, true: {0, 8 * 64}} {
		m := p.twice(data, hashed)
		r, err := p.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
		testkit.Must(t, err)
		p.heavy.Offsets, p.heavy.BytesRead = nil, 0
		var b bytes.Buffer
		n, err := p.Reader.Transfer(t.Context(), r, &b)
		if n != size || err != nil || !bytes.Equal(b.Bytes(), data) {
			t.Errorf("hashed %v: %d bytes, %v", hashed, n, err)
		}
		if got := p.heavy.BytesRead; !slices.Equal(p.heavy.Offsets, want) || hashed && got != 4*64 {
			t.Errorf("hashed %v: reads at %d, %d bytes", hashed, p.heavy.Offsets, got)
		}
	}
}

// lateStore needs a second for each request, and lends the buffers.
type lateStore struct {
	backends.Store
	bench          *bench
	r              Resolved
	data           []byte
	buffers        int
	lent, mostLent int
	fault          func(off int64) error // runs under mu
	onRange        func(n int64)         // may be nil

	mu                                    sync.Mutex
	running, most, opens, compared, bytes int
}

func newLateStore(t *testing.T, hashed bool) *lateStore { return newLateStoreWith(t, hashed, 250) }

func newLateStoreWith(t *testing.T, hashed bool, chunks int) *lateStore {
	s := &lateStore{data: testkit.DataBytes(t, chunks*64+10), buffers: 64, fault: func(int64) error { return nil }}
	clear(s.data[20*64 : 30*64])
	s.bench = newBench(t, func(c *settings) {
		s.Store, c.Stores[0].Backend = c.Stores[0].Backend, backends.Retry(s, backends.Retries{Max: 1})
	})
	s.bench.Reader.SetBuffers(s)
	t.Cleanup(func() {
		if s.lent != 0 {
			t.Errorf("%d buffers are missing", s.lent)
		}
	})
	m := s.bench.foreign(s.data, nil)
	if hashed {
		s.bench.hash(m, s.data)
	}
	var err error
	s.r, err = s.bench.Resolver.Resolve(t.Context(), m)
	testkit.Must(t, err)
	return s
}

func (s *lateStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	if s.onRange != nil {
		s.onRange(n)
	}
	s.mu.Lock()
	s.running, s.most, s.opens = s.running+1, max(s.most, s.running+1), s.opens+1
	err := s.fault(off)
	s.mu.Unlock()
	if err == nil {
		err = pause.For(ctx, time.Second+time.Duration(off%7)*time.Millisecond)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; err != nil {
		return nil, err
	}
	if s.bytes += int(n); backends.IsCompared(ctx) {
		s.compared++
	}
	return s.Store.Open(ctx, at, v, off, n)
}

type countedBuffer struct {
	data []byte
	from *lateStore
}

func (b countedBuffer) Bytes() []byte { return b.data }

func (b countedBuffer) Release() {
	b.from.mu.Lock()
	defer b.from.mu.Unlock()
	b.from.lent--
}

func (s *lateStore) LendQuota() int { return 64 }

func (s *lateStore) Lend() chunk.Buffer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lent == s.buffers {
		return nil
	}
	s.lent, s.mostLent = s.lent+1, max(s.mostLent, s.lent+1)
	return countedBuffer{make([]byte, 64), s}
}

// expectTransfer expects the first n bytes. The end of the test expects all buffers back.
func (s *lateStore) expectTransfer(t *testing.T, n int, want error) {
	t.Helper()
	var b bytes.Buffer
	got, err := s.bench.Reader.Transfer(t.Context(), s.r, &b)
	if got != int64(n) || !errors.Is(err, want) || !bytes.Equal(b.Bytes(), s.data[:n]) {
		t.Errorf("%d of %d bytes: %v", got, n, err)
	}
}

func TestCheckReadsAllBytesInParallel(t *testing.T) {
	for _, off := range []int{0, 70} {
		synctest.Test(t, func(t *testing.T) {
			s, b := newLateStore(t, true), new(bytes.Buffer)
			want := s.data[off:]
			n, err := s.bench.Reader.ReadRange(t.Context(), s.r, int64(off), int64(len(want)), b)
			if err != nil || n != int64(len(want)) || !bytes.Equal(b.Bytes(), want) {
				t.Errorf("from %d: %d bytes, %v", off, n, err)
			}
			if s.bytes != len(want) || s.most < 32 || s.compared > 0 {
				t.Errorf("from %d: %d bytes, %d requests at once, %d unconfirmed", off, s.bytes, s.most, s.compared)
			}
		})
	}
}

func TestCheckFindsObjectThatEndsEarly(t *testing.T) {
	for _, missing := range []int64{1, 54, 1000} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore(t, false)
			s.r.Object.Size += missing
			n, err := s.bench.Reader.ReadAll(t.Context(), s.r, io.Discard)
			if n != int64(len(s.data)) || !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%d bytes are missing: read %d, %v", missing, n, err)
			}
		})
	}
}

// slowWriter takes a chunk in a quarter of a second, like an audit with its rate.
type slowWriter struct{}

func (slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Second / 4)
	return len(p), nil
}

func TestSlowDestinationHoldsFewBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newLateStore(t, false), time.Now()
		_, err := s.bench.Reader.ReadAll(t.Context(), s.r, slowWriter{})
		if took := time.Since(began); err != nil || s.mostLent > 16 || took > 66*time.Second {
			t.Errorf("%d buffers, %s: %v", s.mostLent, took, err)
		}
	})
}

// rangelessStore is a web server that ignores ranges.
type rangelessStore struct{ *lateStore }

func (s rangelessStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	_, _ = backends.SkippedData(ctx).Write(make([]byte, off))
	s.bytes += int(off)
	return s.lateStore.Open(ctx, at, v, off, n)
}

func TestWebServerWithoutRangesSendsHoles(t *testing.T) {
	for hasRanges, more := range map[bool]int{true: 1 - 10*64, false: 2} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore(t, true)
			if s.r.Store.Traits.Anonymous = true; !hasRanges {
				s.r.Store.Backend = rangelessStore{s}
			}
			if s.expectTransfer(t, len(s.data), nil); s.bytes != len(s.data)+more {
				t.Errorf("ranges %t: the server has sent %d bytes for %d", hasRanges, s.bytes, len(s.data))
			}
		})
	}
}

func TestPartsLeaveTheirStoreToDownloads(t *testing.T) {
	for downloads := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s, to := newLateStore(t, false), mem.NewWithParts("m", 2*64)
			to.Delay = time.Second
			w, err := to.Create(t.Context(), "key", -1)
			testkit.Must(t, err)
			s.bench.Health.accessOf(s.r.Store, s.r.Locator).addWaiting(downloads, 0)
			s.bench.Reader.LendParts(s.r.Store, w.(backends.PartWriter))
			_, err = w.Write(s.data)
			testkit.Must(t, err)
			if _, err := w.Commit(t.Context()); err != nil || (to.MostParts() > 1) != (downloads == 0) {
				t.Errorf("%d downloads: %d parts at once, %v", downloads, to.MostParts(), err)
			}
		})
	}
}

func TestTransferReadsEachByteOnceInParallel(t *testing.T) {
	for hashed, hole := range map[bool]int{false: 0, true: 10 * 64} {
		synctest.Test(t, func(t *testing.T) {
			s, began := newLateStore(t, hashed), time.Now()
			s.expectTransfer(t, len(s.data), nil)
			took := time.Since(began)
			if took > 16*time.Second || s.bytes != len(s.data)-hole || (s.compared > 0) != hashed {
				t.Errorf("hashed %t: %d bytes in %s, %d unconfirmed requests", hashed, s.bytes, took, s.compared)
			}
		})
	}
}

func TestTransferKeepsLimits(t *testing.T) {
	for want, limit := range map[int]func(*lateStore){
		9:  func(s *lateStore) { s.buffers = 9 },
		10: func(s *lateStore) { s.r.Store.Limits.Streams = 20 },
		6:  func(s *lateStore) { s.r.Store.Limits.Rate = 5.5 * 64 },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore(t, false)
			limit(s)
			if s.expectTransfer(t, len(s.data), nil); s.most != want {
				t.Errorf("%d requests at once, want %d", s.most, want)
			}
		})
	}
}

func TestTransfersShareTheWidthOfTheirStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore(t, false)
		s.r.Store.Limits.Streams = 20
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() { s.expectTransfer(t, len(s.data), nil) })
		}
		if all.Wait(); s.most > 10+2 { // each transfer has at least one request
			t.Errorf("%d requests at once", s.most)
		}
	})
}

func TestSomeTransfersKeepOneRequest(t *testing.T) {
	for name, change := range map[string]func(*lateStore){
		"folder":       func(s *lateStore) { s.r.Store.Traits.Folder = true },
		"web server":   func(s *lateStore) { s.r.Store.Traits.Anonymous = true },
		"far store":    func(s *lateStore) { s.r.Store.Recorded = true },
		"no validator": func(s *lateStore) { s.r.Object.Validator = "" },
		"few streams":  func(s *lateStore) { s.r.Store.Limits.Streams = 4 },
		"no buffers":   func(s *lateStore) { s.buffers = 0 },
		"download in a limited store": func(s *lateStore) {
			s.r.Store.Limited = true
			s.bench.Health.accessOf(s.r.Store, s.r.Locator).addWaiting(1, 0)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore(t, false)
			change(s)
			if s.expectTransfer(t, len(s.data), nil); s.most != 1 || s.opens > 6 {
				t.Errorf("%s: %d requests, %d at once", name, s.opens, s.most)
			}
		})
	}
}

func TestTransferNarrowsAfterSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, refused := newLateStore(t, false), 0
		s.fault = func(int64) error {
			if s.running <= 12 {
				return nil
			}
			refused++
			return backends.ErrSlowDown
		}
		if s.expectTransfer(t, len(s.data), nil); refused == 0 || refused > 90 {
			t.Errorf("the store has refused %d requests", refused)
		}
	})
}

func TestTransferEndsAtFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore(t, false)
		s.fault = func(off int64) error { return map[int64]error{50 * 64: backends.ErrChanged}[off] }
		if s.expectTransfer(t, 50*64, backends.ErrChanged); s.running > 0 {
			t.Errorf("%d requests still run", s.running)
		}
		s.r.Object.Validator += "former"
		s.expectTransfer(t, 0, backends.ErrChanged)
	})
}

// The store allows some requests in each minute. The second limit falls into a queue with a hole.
func TestTransferStreamsAfterRefusal(t *testing.T) {
	for _, allowed := range []int{60, 18} {
		synctest.Test(t, func(t *testing.T) {
			s, began, used := newLateStore(t, true), time.Now(), map[time.Duration]int{}
			s.fault = func(int64) error {
				minute := time.Since(began) / time.Minute
				if used[minute]++; used[minute] > allowed {
					return backends.ErrSlowDown
				}
				return nil
			}
			if s.expectTransfer(t, len(s.data), nil); used[1] > 3 {
				t.Errorf("requests in each minute: %v", used)
			}
		})
	}
}

func TestReadsAndCopiesShareFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore(t, false)
		s.r.Store.Backend = backends.WithFallback(s, backends.NewFallback(time.Minute, func() {}))
		s.fault = func(int64) error { return map[bool]error{true: backends.ErrUnavailable}[s.running > 2] }
		s.expectTransfer(t, len(s.data), nil)
		s.opens = 0
		s.expectTransfer(t, len(s.data), nil)
		if spare, _ := s.bench.Reader.SpareStreams(t.Context(), s.r.Object); spare != 0 || s.opens != 1 {
			t.Errorf("%d spare streams, and the next copy needs %d requests", spare, s.opens)
		}
	})
}

func TestTransferWidensAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, refused, streams := newLateStoreWith(t, false, 4*narrowStream), false, 0
		s.fault = func(off int64) error {
			if off == 50*64 && !refused {
				refused = true
				return backends.ErrUnavailable
			}
			return nil
		}
		s.onRange = func(n int64) {
			if n >= narrowStream*64 { // no other request runs
				streams, s.most = streams+1, 0
				time.Sleep(quotaTime)
			}
		}
		if s.expectTransfer(t, len(s.data), nil); streams != 2 || s.most < 4 {
			t.Errorf("%d requests at once after %d long streams", s.most, streams)
		}
	})
}

// slowParts needs 4 seconds for a part of 4 chunks.
type slowParts struct {
	backends.PartWriter
	stream backends.PartStream
}

func (*slowParts) PartSize() int64               { return 4 * 64 }
func (*slowParts) AwaitRoom(int64)               {}
func (w *slowParts) Write(p []byte) (int, error) { return w.stream.Write(w, p) }

func (*slowParts) StartPart(...[]byte) func() error {
	return func() error { time.Sleep(4 * time.Second); return nil }
}

// A chunk needs its buffer for 5 seconds. So 36 buffers allow 250 chunks in 35 seconds, and one part alone needs 250.
func TestReadsLeaveMemoryToSlowerParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w, began := newLateStore(t, false), &slowParts{}, time.Now()
		s.buffers = 32
		w.stream.BorrowFrom(s.Lend)
		_, err := s.bench.Reader.Transfer(t.Context(), s.r, w)
		err = errors.Join(err, w.stream.Flush(w))
		if took := time.Since(began); err != nil || took > 80*time.Second {
			t.Errorf("the copy needs %s: %v", took, err)
		}
	})
}
