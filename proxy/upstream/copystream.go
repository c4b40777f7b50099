package upstream

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// damageLogInterval is the minimum time between two log lines about the damage of the same copy. Guests repeat failed reads.
const damageLogInterval = time.Minute

// pieceStream divides the data of a reader into pieces. Each piece lies within one chunk.
type pieceStream struct {
	geometry chunk.Geometry
	data     io.ReadCloser
	chunks   *chunkHash                                 // of the data; nil: nothing is checked
	check    func(index int, digest chunk.Digest) error // of each complete chunk
	pos, end int64
	buf      []byte
}

func (s *pieceStream) Next() (chunk.Piece, error) {
	if s.buf == nil {
		s.buf = make([]byte, pieceSize)
	}
	return s.NextInto(s.buf)
}

// NextInto implements chunk.DirectStream.
func (s *pieceStream) NextInto(buf []byte) (chunk.Piece, error) {
	if s.pos == s.end {
		return chunk.Piece{}, io.EOF
	}
	index := s.geometry.ChunkIndex(s.pos)
	n, err := s.data.Read(buf[:min(int64(len(buf)), pieceSize, s.end-s.pos, s.geometry.ChunkOffset(index+1)-s.pos)])
	if err != nil {
		return chunk.Piece{}, err
	}
	p := chunk.Piece{Index: index, Off: s.pos, Len: int64(n), Data: buf[:n]}
	s.pos += p.Len
	if s.chunks == nil {
		return p, nil
	}
	s.chunks.add(p.Data)
	if d := s.chunks.digests; len(d) > 0 {
		s.chunks.digests = nil
		if err := s.check(index, chunk.Digest(d)); err != nil {
			return chunk.Piece{}, err
		}
	}
	return p, nil
}

// Close ends a waiting Next.
func (s *pieceStream) Close() error { return s.data.Close() }

// copyReader reads a copy while it grows.
type copyReader struct {
	copies  *Copies
	copy    *fileCopy
	ctx     context.Context
	cancel  context.CancelFunc
	digests bool // it reads the digests, not the data
	pos     int64
	once    sync.Once
}

func (c *copyReader) Read(p []byte) (int, error) {
	available, err := c.wait()
	if err != nil {
		return 0, err
	}
	p = p[:min(int64(len(p)), available-c.pos)]
	if c.digests {
		copy(p, c.copy.digests[c.pos:])
	} else if err := c.copies.readCopy(c.ctx, c.copy, p, c.pos); err != nil {
		return 0, err
	}
	c.pos += int64(len(p))
	return len(p), nil
}

// check finds damage of a copy that has been on the disk for a long time. The chunk is not sent to the end.
func (c *copyReader) check(index int, d chunk.Digest) error {
	//mutate:true TestDamagedHeldCopyIsNotUsed
	if bytes.Equal(d[:], c.copy.digests[index*len(d):][:len(d)]) {
		return nil
	}
	now := time.Now()
	c.copy.mu.Lock()
	if c.copy.repair.IsZero() {
		c.copy.repair = now
	}
	isLogged := now.Sub(c.copy.damageLogged) < damageLogInterval
	if !isLogged {
		c.copy.damageLogged = now
	}
	c.copy.mu.Unlock()
	if !isLogged {
		c.copies.cfg.Log.Error("the copy of an image on this node is damaged: check the disk of data_dir", "image", c.copy.record.ID, "chunk", index)
	}
	return fmt.Errorf("chunk %d is damaged: %w", index, chunk.ErrUnavailable)
}

// wait waits until the next byte is available. The file or the digests of the copy don't change afterwards.
func (c *copyReader) wait() (available int64, err error) {
	f := c.copy
	for {
		f.mu.Lock()
		changed, err, digests := f.changed, f.err, f.digests
		available = f.available
		f.mu.Unlock()
		if c.digests {
			available = int64(len(digests))
		}
		switch {
		case err != nil:
			return 0, err
		case c.pos < available:
			return available, nil
		}
		if err := pause.Until(c.ctx, changed); err != nil {
			return 0, err
		}
	}
}

// Close ends a waiting Read.
func (c *copyReader) Close() error {
	c.once.Do(func() {
		c.cancel()
		c.copies.leaveCopy(c.copy)
	})
	return nil
}
