package compression

import (
	"encoding"
	"hash"
	"sync"

	"glimpse/cachestore/chunk"
)

// checksum is the checksum of a stream. Whole downloads of the same content share the work: a download skips each chunk
// that another one has already added.
type checksum struct {
	hash     savableHash
	shared   *checkpoint // nil: the stream has its own work
	skipping bool        // hash lacks the last chunks, and shared has them
}

type savableHash interface {
	hash.Hash
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

type checkpointID struct {
	key   chunk.Key
	codec *codec
}

// checkpoint is the state of the hash after the first bytes of an object.
type checkpoint struct {
	mu    sync.Mutex
	pos   int64 // the end of a chunk
	state []byte
}

func (s *Service) newChecksum(o chunk.Object, n int64, c *codec) *checksum {
	sum := &checksum{hash: c.newSum()}
	// The cache compares such data with its manifest. Other data may turn out to be wrong, and be replaced.
	if n == o.Size && o.Key.IsContent() {
		fresh := new(checkpoint)
		if sum.shared, _, _ = s.checkpoints.PeekOrAdd(checkpointID{o.Key, c}, fresh); sum.shared == nil {
			sum.shared = fresh
		}
	}
	return sum
}

func (c *checksum) add(p []byte) {
	if !c.skipping {
		_, _ = c.hash.Write(p) // never fails
	}
}

// reach is called at the start of the stream and after each chunk. Afterwards, hash is complete unless the next chunk
// is skipped.
func (c *checksum) reach(pos int64) (err error) {
	s := c.shared
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.pos < pos:
		s.state, err = c.hash.MarshalBinary()
		s.pos = pos
	case s.pos == pos && c.skipping:
		err = c.hash.UnmarshalBinary(s.state)
	}
	c.skipping = s.pos > pos
	return err
}
