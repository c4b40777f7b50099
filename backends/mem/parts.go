package mem

import (
	"context"
	"fmt"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

// PartStore is a Store that receives objects in parts, as S3 and Swift do.
type PartStore struct {
	*Store
	Delay time.Duration // until the answer to a part; set it before the first upload

	partSize int64
	parts    struct {
		sync.Mutex
		running, most int
	}
}

// partsPerSize is the number of parts after which the part size doubles.
const partsPerSize = 4

// NewWithParts returns an empty store. The size of its first parts is part.
func NewWithParts(id string, part int64) *PartStore {
	return &PartStore{Store: New(id), partSize: part}
}

// MostParts returns the largest number of parts that have waited for their answers at the same time.
func (s *PartStore) MostParts() int { return s.addRunning(0) }

func (s *PartStore) addRunning(n int) (most int) {
	s.parts.Lock()
	defer s.parts.Unlock()
	s.parts.running += n
	s.parts.most = max(s.parts.most, s.parts.running)
	return s.parts.most
}

// Caps returns the abilities of a Store, with the part size.
func (s *PartStore) Caps() backends.Caps {
	c := s.Store.Caps()
	c.PartSize = s.partSize
	return c
}

// Create prepares an upload.
func (s *PartStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	if err != nil {
		return nil, err
	}
	return &partWriter{s: s, PublicWriter: w.(backends.PublicWriter), part: s.partSize}, nil
}

type partWriter struct {
	backends.PublicWriter
	s      *PartStore
	stream backends.PartStream
	part   int64
	parts  int
	last   bool
}

var _ backends.PartWriter = (*partWriter)(nil)

func (w *partWriter) PartSize() int64              { return w.part }
func (w *partWriter) FitParts(_, _ int64)          {}
func (w *partWriter) AwaitRoom(int64)              {}
func (w *partWriter) BorrowFrom(lend chunk.Lender) { w.stream.BorrowFrom(lend) }

func (w *partWriter) Write(p []byte) (int, error) {
	if _, err := w.PublicWriter.Write(nil); err != nil { // begins the upload
		return 0, err
	}
	return w.stream.Write(w, p)
}

func (w *partWriter) StartPart(bufs ...[]byte) (wait func() error) {
	err := w.store(bufs)
	w.s.addRunning(1)
	return sync.OnceValue(func() error {
		defer w.s.addRunning(-1)
		time.Sleep(w.s.Delay)
		return err
	})
}

// store returns an error if the part before was smaller than PartSize.
func (w *partWriter) store(bufs [][]byte) error {
	if w.last {
		return fmt.Errorf("mem: a part follows the last part")
	}
	var n int64
	for _, b := range bufs {
		if _, err := w.PublicWriter.Write(b); err != nil {
			return err
		}
		n += int64(len(b))
	}
	if n > w.part {
		return fmt.Errorf("mem: the part has %d bytes instead of %d", n, w.part)
	}
	w.last = n < w.part
	if w.parts++; w.parts%partsPerSize == 0 {
		w.part *= 2
	}
	return nil
}

func (w *partWriter) Commit(ctx context.Context) (backends.Locator, error) {
	if err := w.stream.Flush(w); err != nil {
		return backends.Locator{}, err
	}
	return w.PublicWriter.Commit(ctx)
}

func (w *partWriter) Cancel() error {
	w.stream.Drop()
	return w.PublicWriter.Cancel()
}
