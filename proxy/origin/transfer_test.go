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
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/pause"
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
		r, err := p.ResolveLocation(t.Context(), m, m.Locations[0])
		testkit.Must(t, err)
		p.heavy.Offsets, p.heavy.BytesRead = nil, 0
		var b bytes.Buffer
		n, err := p.Transfer(t.Context(), r, nil, &b)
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
	bench   *bench
	r       Resolved
	data    []byte
	buffers int
	fault   func(off int64) error // runs under mu
	onRange func(n int64)         // may be nil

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
	m := s.bench.foreign(s.data, nil)
	if hashed {
		s.bench.hash(m, s.data)
	}
	var err error
	s.r, err = s.bench.Resolve(t.Context(), m)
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
	lent *int
}

func (b countedBuffer) Bytes() []byte { return b.data }
func (b countedBuffer) Release()      { *b.lent-- }

// expectTransfer expects the first n bytes, and all buffers back.
func (s *lateStore) expectTransfer(t *testing.T, n int, want error) {
	t.Helper()
	var b bytes.Buffer
	lent := 0
	got, err := s.bench.Transfer(t.Context(), s.r, func() chunk.Buffer {
		if lent == s.buffers {
			return nil
		}
		lent++
		return countedBuffer{make([]byte, 64), &lent}
	}, &b)
	if got != int64(n) || !errors.Is(err, want) || !bytes.Equal(b.Bytes(), s.data[:n]) || lent != 0 {
		t.Errorf("%d of %d bytes, %d buffers are missing: %v", got, n, lent, err)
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
			s.bench.accessOf(s.r.Store, s.r.Locator).addWaiting(1, 0)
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
		if spare, _ := s.bench.SpareStreams(t.Context(), s.r.Object); spare != 0 || s.opens != 1 {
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
