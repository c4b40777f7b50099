package backends_test

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

const streamPart = 100

// lateParts reads each part only just before its answer, and lends buffers of 30 bytes.
type lateParts struct {
	backends.PartWriter
	failing int // the number of the part that fails
	spare   atomic.Int64

	mu            sync.Mutex
	parts         [][]byte
	running, most int
}

func (*lateParts) PartSize() int64 { return streamPart }
func (*lateParts) AwaitRoom(int64) {}

func (w *lateParts) StartPart(bufs ...[]byte) func() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := len(w.parts)
	w.parts, w.running, w.most = append(w.parts, nil), w.running+1, max(w.most, w.running+1)
	return func() error {
		time.Sleep(time.Second + time.Duration(i%3)*time.Millisecond)
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.parts[i], w.running = slices.Concat(bufs...), w.running-1; i+1 == w.failing {
			return backends.ErrFull
		}
		return nil
	}
}

type spareBuffer struct {
	data []byte
	from *lateParts
}

func (b spareBuffer) Bytes() []byte { return b.data }
func (b spareBuffer) Release()      { clear(b.data); b.from.spare.Add(1) }

func (w *lateParts) newStream(spare int64) *backends.PartStream {
	var s backends.PartStream
	w.spare.Store(spare)
	s.BorrowFrom(func() chunk.Buffer {
		if w.spare.Load() == 0 {
			return nil
		}
		w.spare.Add(-1)
		return spareBuffer{make([]byte, 30), w}
	})
	return &s
}

func TestStreamKeepsPartsUntilTheyAreStored(t *testing.T) {
	for spare, want := range map[int64]int{0: 1, 3: 1, 4: 2, 21: 6} {
		for _, step := range []int{1, 77, 5000} {
			synctest.Test(t, func(t *testing.T) {
				w, data := &lateParts{}, testkit.DataBytes(t, 20*streamPart+1)
				s := w.newStream(spare)
				for piece := range slices.Chunk(data, step) {
					_, err := s.Write(w, piece)
					testkit.Must(t, err)
				}
				testkit.Must(t, s.Flush(w))
				if !slices.EqualFunc(w.parts, slices.Collect(slices.Chunk(data, streamPart)), bytes.Equal) {
					t.Errorf("%d buffers, steps of %d: the store has other parts", spare, step)
				}
				if w.most != want || w.spare.Load() != spare {
					t.Errorf("%d buffers: %d parts at once, %d buffers are back", spare, w.most, w.spare.Load())
				}
			})
		}
	}
}

func TestStreamReportsEachFailedPart(t *testing.T) {
	for _, failing := range []int{1, 2, 20, 21} {
		synctest.Test(t, func(t *testing.T) {
			w := &lateParts{failing: failing}
			s := w.newStream(8)
			_, err := s.Write(w, make([]byte, 20*streamPart+1))
			if err == nil {
				err = s.Flush(w)
			}
			if s.Drop(); !errors.Is(err, backends.ErrFull) || len(w.parts) > failing+6 || w.spare.Load() != 8 {
				t.Errorf("part %d: %v after %d parts, %d buffers are back", failing, err, len(w.parts), w.spare.Load())
			}
		})
	}
}
