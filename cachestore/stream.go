package cachestore

import (
	"io"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
)

// Read copies the next bytes. The reader pins no chunk between two calls.
func (r *reader) Read(p []byte) (int, error) {
	if err := r.beginCall(); err != nil {
		return 0, err
	}
	defer r.endCall()
	r.pass.isAllowed = false // only WriteTo uses the pass
	if r.pos == r.end {
		return 0, io.EOF
	}
	if len(p) == 0 {
		return 0, nil
	}
	v, b, err := r.copyNext(p)
	if err != nil {
		return 0, err
	}
	r.countSent(int64(len(b)), v)
	return len(b), nil
}

// copyNext waits for the bytes at pos, and copies as many as fit into p.
func (r *reader) copyNext(p []byte) (view, []byte, error) {
	for {
		v, err := r.nextView()
		if err != nil {
			return v, nil, err
		}
		p := p[:min(int64(len(p)), v.wanted.end-v.wanted.pos)]
		switch {
		case v.zero:
			clear(p)
			return v, p, nil
		case v.entry != nil:
			r.recordUse(v)
			copy(p, v.entry.data()[v.wanted.pos:])
			r.store.memory.unpin(v.entry)
			return v, p, nil
		}
		if len(r.unread) > 0 {
			n := copy(p, r.unread)
			r.unread = r.unread[n:]
			return v, p[:n], nil
		}
		b, err := v.disk.ReadBlocks(r.privateBuffer()[:diskBlockBytes], int(v.wanted.pos))
		if err == nil {
			n := copy(p, b)
			r.unread = b[n:]
			return v, p[:n], nil
		}
		if err := r.replaceDiskChunk(v, err); err != nil {
			return v, nil, err
		}
	}
}

// pieceStream is a reader as a chunk.Stream.
type pieceStream struct {
	reader   *reader
	returned time.Time // time at which Next returned the last piece
}

var _ chunk.Stream = (*pieceStream)(nil)

// Next returns at most maxPieceBytes of data, or one piece for all zeros of a zero chunk. The data
// is in the chunk buffer if the caller is fast and no request waits for a buffer. Otherwise it
// is a copy, so that a slow node can't keep a chunk buffer in use.
func (s *pieceStream) Next() (chunk.Piece, error) {
	r := s.reader
	if err := r.beginCall(); err != nil {
		return chunk.Piece{}, err
	}
	defer r.endCall()
	r.releaseDirect()
	if r.pos == r.end {
		return chunk.Piece{}, io.EOF
	}
	r.slow = !s.returned.IsZero() && time.Since(s.returned) > slowWriteTime
	v, data, err := r.nextData()
	if err != nil {
		return chunk.Piece{}, err
	}
	defer func() { s.returned = time.Now() }()
	p := chunk.Piece{Index: r.current.index, Off: r.pos}
	if v.zero {
		p.Zero, p.Len = true, v.wanted.end-v.wanted.pos
		r.countSent(p.Len, v)
		return p, nil
	}
	p.Data, p.Len = data, int64(len(data))
	p.Digest = r.digest(v)
	r.countSent(p.Len, v)
	return p, nil
}

func (s *pieceStream) Close() error { return s.reader.Close() }

// nextData waits for the bytes at pos. It returns them in the chunk buffer, which stays pinned until
// releaseDirect, or in the private buffer.
func (r *reader) nextData() (view, []byte, error) {
	v, err := r.nextView()
	if err != nil {
		return v, nil, err
	}
	if v.entry == nil {
		return r.copyNext(r.privateBuffer())
	}
	r.recordUse(v)
	data := v.entry.data()[v.wanted.pos:min(v.wanted.end, v.wanted.pos+maxPieceBytes)]
	//mutate:false TestStalledNodesDoNotBlockOthers
	if r.slow || r.store.pool.waiterCount.Load() > 0 || !r.store.memory.beginDirectSend(v.entry) {
		data = r.privateBuffer()[:copy(r.privateBuffer(), data)]
		r.store.memory.unpin(v.entry)
		return v, data, nil
	}
	r.direct = v.entry
	return v, data, nil
}

// digest returns the digest with which another node verifies the current chunk, or the zero digest
// if it is not known yet. After a restart, only the copy of the chunk has it.
func (r *reader) digest(v view) chunk.Digest {
	d, known := r.store.knownDigest(r.store.currentID(r.object, r.current.index))
	switch {
	case known:
		return d
	//mutate:false TestPiecesHaveDigestsAfterRestart
	case v.entry != nil:
		d = v.entry.verifiedDigest()
	//mutate:false TestPiecesHaveDigestsAfterRestart
	case v.disk != nil:
		d = v.disk.Digest()
	}
	if !d.IsKnown() {
		return chunk.Digest{}
	}
	return d
}

// releaseDirect unpins the chunk that nextData has returned.
func (r *reader) releaseDirect() {
	if r.direct != nil {
		r.store.memory.endDirectSend(r.direct)
		r.store.memory.unpin(r.direct)
		r.direct = nil
	}
}

// streamBody is the body of an object of unknown size, which is not cached.
type streamBody struct {
	stream chunk.Stream
	sent   *atomic.Int64
	unread []byte
	zeros  int64
}

var _ chunk.Body = (*streamBody)(nil)

func (b *streamBody) Read(p []byte) (int, error) {
	for len(b.unread) == 0 && b.zeros == 0 {
		piece, err := b.stream.Next()
		if err != nil {
			return 0, err
		}
		b.unread = piece.Data
		if piece.Zero {
			b.zeros = piece.Len
		}
	}
	n := 0
	if b.zeros > 0 {
		n = int(min(int64(len(p)), b.zeros))
		clear(p[:n])
		b.zeros -= int64(n)
	} else {
		n = copy(p, b.unread)
		b.unread = b.unread[n:]
	}
	b.sent.Add(int64(n))
	return n, nil
}

func (b *streamBody) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(w, struct{ io.Reader }{b}, make([]byte, diskBlockBytes))
}

func (b *streamBody) Close() error { return b.stream.Close() }
