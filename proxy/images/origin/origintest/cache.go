package origintest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"sync"

	"glimpse/cachestore/chunk"
)

// Cache reads everything from Source. It contains only the chunks that a test adds.
type Cache struct {
	Source chunk.Source

	mu      sync.Mutex
	chunks  map[chunk.Key]map[int][]byte
	renamed map[chunk.Key]chunk.Key
	dropped []chunk.Key
}

// Open reads the whole range at once.
func (c *Cache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	data, err := ReadObject(ctx, c.Source, o, off, n)
	if err != nil {
		return nil, err
	}
	return body{bytes.NewBuffer(data)}, nil
}

type body struct{ *bytes.Buffer }

func (body) Close() error { return nil }

// ReadObject returns a range of an object.
func ReadObject(ctx context.Context, from chunk.Source, o chunk.Object, off, n int64) (data []byte, err error) {
	s, err := from.OpenRange(ctx, o, off, n)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for {
		p, err := s.Next()
		if errors.Is(err, io.EOF) {
			return data, nil
		}
		if err != nil {
			return data, err
		}
		data = append(data, p.Data...)
	}
}

// AddChunk makes Peek find a chunk.
func (c *Cache) AddChunk(k chunk.Key, index int, b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.chunks == nil {
		c.chunks = map[chunk.Key]map[int][]byte{}
	}
	if c.chunks[k] == nil {
		c.chunks[k] = map[int][]byte{}
	}
	c.chunks[k][index] = b
}

// Peek finds the chunks of AddChunk.
func (c *Cache) Peek(_ context.Context, o chunk.Object, index int, fn func([]byte) error) (bool, error) {
	c.mu.Lock()
	b, ok := c.chunks[o.Key][index]
	c.mu.Unlock()
	if !ok {
		return false, nil
	}
	return true, fn(b)
}

// Digests knows no digest.
func (*Cache) Digests(chunk.Key, int) iter.Seq2[int, chunk.Segment] {
	return func(func(int, chunk.Segment) bool) {}
}

// Rename notes the new key.
func (c *Cache) Rename(from chunk.Key, to chunk.Object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.renamed == nil {
		c.renamed = map[chunk.Key]chunk.Key{}
	}
	c.renamed[from] = to.Key
}

// Drop notes the key.
func (c *Cache) Drop(k chunk.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropped = append(c.dropped, k)
}

// NewKey returns the key that Rename has given to an object, or "".
func (c *Cache) NewKey(from chunk.Key) chunk.Key {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.renamed[from]
}

// Dropped returns the number of calls of Drop.
func (c *Cache) Dropped() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.dropped)
}
