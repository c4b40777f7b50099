package backends

import (
	"sync"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// ownPiece is the step in which a PartStream allocates its own memory. So a small object needs little memory.
const ownPiece = 1 << 20

// PartStream implements Write for a PartWriter. It has the memory for one part. While the store receives this part,
// further parts use borrowed buffers, which return as soon as the store has the part. The zero value is ready.
type PartStream struct {
	lend      chunk.Lender
	own       [][]byte
	ownIsBusy atomic.Bool

	// The part that Write collects.
	pieces   [][]byte
	borrowed []chunk.Buffer // nil: the pieces are the own memory
	size     int64

	sending sync.WaitGroup
	ended   chan struct{} // one of the parts has ended
	err     atomic.Pointer[error]
}

// BorrowFrom implements PartWriter.BorrowFrom.
func (s *PartStream) BorrowFrom(lend chunk.Lender) { s.lend = lend }

// Buffered returns the number of bytes that no part has yet.
func (s *PartStream) Buffered() int64 { return s.size }

// Write begins to send each complete part. After BorrowFrom, a later call or Flush returns the part's error.
func (s *PartStream) Write(w PartWriter, p []byte) (n int, err error) {
	for n < len(p) && s.firstError() == nil {
		size := w.PartSize()
		if s.size == 0 {
			w.AwaitRoom(size)
			s.awaitMemory(size)
		}
		last := len(s.pieces) - 1
		if last < 0 || len(s.pieces[last]) == cap(s.pieces[last]) {
			last++
			s.pieces = append(s.pieces, s.piece(last, size))
		}
		k := int(min(int64(len(p)-n), int64(cap(s.pieces[last])-len(s.pieces[last])), size-s.size))
		s.pieces[last] = append(s.pieces[last], p[n:n+k]...)
		if n, s.size = n+k, s.size+int64(k); s.size == size {
			if s.start(w); s.lend == nil { // no further part can begin, so the caller may as well get the result
				s.sending.Wait()
			}
		}
	}
	return n, s.firstError()
}

// awaitMemory waits at most until the part in the own memory has ended.
func (s *PartStream) awaitMemory(size int64) {
	//mutate:replace TestStreamKeepsPartsUntilTheyAreStored s.ownIsBusy.Load() => false
	for s.ownIsBusy.Load() {
		if s.borrowed = s.lend.Borrow(size); s.borrowed != nil {
			return
		}
		<-s.ended
	}
}

// piece returns the empty memory for a piece of the current part.
func (s *PartStream) piece(i int, partSize int64) []byte {
	if s.borrowed != nil {
		b := s.borrowed[i].Bytes()
		return b[:0:len(b)]
	}
	if i == len(s.own) {
		s.own = append(s.own, make([]byte, 0, min(ownPiece, partSize)))
	}
	return s.own[i]
}

func (s *PartStream) start(w PartWriter) {
	if s.ended == nil {
		s.ended = make(chan struct{}, 1)
	}
	borrowed := s.borrowed
	if borrowed == nil {
		s.ownIsBusy.Store(true)
	}
	wait := w.StartPart(s.pieces...)
	s.pieces, s.borrowed, s.size = nil, nil, 0
	s.sending.Go(func() {
		if err := wait(); err != nil {
			s.err.CompareAndSwap(nil, &err)
		}
		if chunk.Release(borrowed); borrowed == nil {
			s.ownIsBusy.Store(false)
		}
		pause.Wake(s.ended)
	})
}

func (s *PartStream) firstError() error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Flush sends the rest of the data, and returns when the store has all parts. Commit calls it.
func (s *PartStream) Flush(w PartWriter) error {
	if s.size > 0 {
		s.start(w)
	}
	s.Drop()
	return s.firstError()
}

// Drop waits for the running parts, and returns all memory. Cancel calls it after it has ended their requests.
func (s *PartStream) Drop() {
	s.sending.Wait()
	chunk.Release(s.borrowed)
	s.own, s.pieces, s.borrowed, s.size = nil, nil, nil, 0
}
