package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"

	"go.uber.org/goleak"
	"lukechampine.com/blake3"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/evict"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const kib = 1 << 10

// readsBeforeCopy is the read of a chunk on disk that copies it to memory, if the reads follow each other closely.
const readsBeforeCopy = 2

var testGeometry = chunk.Geometry{ChunkSize: 64 * kib, ChunksPerExtent: 4}

// origin is a source with one object. Tests make it wait, fail or send wrong data.
type origin struct {
	data []byte

	mu          sync.Mutex
	served      int64 // bytes sent
	opens       int
	beforePiece func(off int64)                 // called before the bytes at off are sent
	changePiece func(p chunk.Piece) chunk.Piece // changes a piece before it is sent
	failAt      func(off int64) error           // ends the stream with an error
	limit       int64                           // >0: the stream ends at this offset
	extraByte   bool                            // sends one byte too many
}

func (o *origin) OpenRange(ctx context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.opens++
	if n < 0 {
		n = int64(len(o.data)) - off
	}
	return &originStream{origin: o, ctx: ctx, offset: off, end: off + n}, nil
}

// stats returns the number of bytes that were sent, and of streams.
func (o *origin) stats() (bytes int64, opens int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.served, o.opens
}

type originStream struct {
	origin      *origin
	ctx         context.Context
	offset, end int64
}

func (s *originStream) Next() (chunk.Piece, error) {
	s.origin.mu.Lock()
	gate, fail, alter := s.origin.beforePiece, s.origin.failAt, s.origin.changePiece
	s.origin.mu.Unlock()
	if gate != nil {
		gate(s.offset)
	}
	if err := s.ctx.Err(); err != nil {
		return chunk.Piece{}, err
	}
	if fail != nil {
		if err := fail(s.offset); err != nil {
			return chunk.Piece{}, err
		}
	}
	if s.origin.limit > 0 && s.offset >= s.origin.limit {
		return chunk.Piece{}, io.EOF
	}
	if s.offset >= s.end {
		if s.origin.extraByte {
			return chunk.Piece{Index: testGeometry.ChunkIndex(s.offset), Off: s.offset, Len: 1, Data: []byte{1}}, nil
		}
		return chunk.Piece{}, io.EOF
	}
	index := testGeometry.ChunkIndex(s.offset)
	end := min(s.offset+16*kib, s.end, testGeometry.ChunkOffset(index+1))
	p := chunk.Piece{Index: index, Off: s.offset, Len: end - s.offset, Data: bytes.Clone(s.origin.data[s.offset:end])}
	if alter != nil {
		p = alter(p)
	}
	s.offset = end
	s.origin.mu.Lock()
	s.origin.served += p.Len
	s.origin.mu.Unlock()
	return p, nil
}

func (s *originStream) Close() error { return nil }

// randomImage returns n random bytes. No chunk has only zeros.
func randomImage(n int) []byte {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(n >> 16)})
	_, _ = r.Read(b)
	return b
}

func testObject(data []byte) chunk.Object {
	return chunk.Object{Key: "p:test", Size: int64(len(data)), Validator: "v1"}
}

// manifest contains the correct digests of an image.
type manifest []byte

func (m manifest) Segment(_ context.Context, _ chunk.Key, seg, count int) (chunk.Segment, error) {
	s := chunk.NewSegment(min(chunk.SegmentChunks, count-seg*chunk.SegmentChunks))
	for i := range s.ChunkCount() {
		b := m[testGeometry.ChunkOffset(seg*chunk.SegmentChunks+i):]
		b = b[:min(int64(len(b)), testGeometry.ChunkSize)]
		if chunk.IsZero(b) {
			s.SetZero(i)
		} else {
			s.SetDigest(i, blake3.Sum256(b))
		}
	}
	return s, nil
}

func testConfig(buffers int) Config {
	return Config{Geometry: testGeometry, Memory: int64(buffers) * testGeometry.ChunkSize, ReadAhead: 4, FetchStreams: 2}
}

// openStore opens a store with a fake disk, or without a disk if d is nil. It closes the store
// at the end of the test.
func openStore(t *testing.T, c Config, d diskTier) *Store {
	t.Helper()
	c = c.withDefaults()
	testkit.Must(t, c.validate())
	s, err := newStore(c, d)
	testkit.Must(t, err)
	t.Cleanup(func() { closeStore(t, s) })
	return s
}

func closeStore(t *testing.T, s *Store) {
	t.Helper()
	if err := s.Close(context.Background()); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// readRange reads a range with WriteTo.
func readRange(ctx context.Context, l *Level, o chunk.Object, off, n int64) ([]byte, error) {
	b, err := l.Open(ctx, o, off, n)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	var buf bytes.Buffer
	_, err = b.WriteTo(&buf)
	return buf.Bytes(), err
}

func expectRange(t *testing.T, l *Level, o chunk.Object, off, n int64, want []byte) {
	t.Helper()
	got, err := readRange(t.Context(), l, o, off, n)
	if err != nil {
		t.Fatalf("range %d+%d: %v", off, n, err)
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("range %d+%d: got %d wrong bytes, want %d", off, n, len(got), len(want))
	}
}

// fakeDisk is a disk tier in memory. Tests make it wait, fail or return corrupt chunks.
type fakeDisk struct {
	mu          sync.Mutex
	chunks      map[chunkID]*fakeDiskChunk
	zeros       map[chunkID]bool
	objects     map[chunk.Key]chunk.Object
	full        bool
	limit       int64
	blockWrites chan struct{} // writes wait until it is closed; nil: they don't wait
	writes      int
	reads       int
}

func newFakeDisk() *fakeDisk {
	return &fakeDisk{chunks: map[chunkID]*fakeDiskChunk{}, zeros: map[chunkID]bool{}, objects: map[chunk.Key]chunk.Object{}}
}

type fakeDiskChunk struct {
	data     []byte
	digest   chunk.Digest
	verified bool
	badFrom  int // ReadBlocks fails from this offset on; 0: never
}

var errBadChecksum = errors.New("crc mismatch")

func (t *fakeDisk) Lookup(key chunk.Key, i int) (chunk.Digest, int, bool, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.zeros[chunkID{key, i}] {
		return chunk.Digest{}, 0, true, true
	}
	c := t.chunks[chunkID{key, i}]
	if c == nil {
		return chunk.Digest{}, 0, false, false
	}
	return c.digest, len(c.data), false, true
}

func (t *fakeDisk) OpenChunk(_ context.Context, key chunk.Key, i int) (diskChunk, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reads++
	if c := t.chunks[chunkID{key, i}]; c != nil {
		return c, nil
	}
	return nil, disk.ErrMiss
}

func (t *fakeDisk) Reserve(int) bool { t.mu.Lock(); defer t.mu.Unlock(); return !t.full }

func (t *fakeDisk) WriteChunk(ctx context.Context, key chunk.Key, i int, data []byte, d chunk.Digest) error {
	t.mu.Lock()
	block := t.blockWrites
	t.mu.Unlock()
	if block != nil {
		select {
		case <-block:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writes++
	t.chunks[chunkID{key, i}] = &fakeDiskChunk{data: bytes.Clone(data), digest: d}
	return nil
}

func (t *fakeDisk) HasRoom(_ chunk.Key, _, n int, _ evict.Use) bool { return t.Reserve(n) }

func (t *fakeDisk) MarkZero(key chunk.Key, i int) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.zeros[chunkID{key, i}] = true
	return nil
}

func (t *fakeDisk) Admit(_ chunk.Key, _, n int, _ evict.Use) bool { return t.Reserve(n) }
func (t *fakeDisk) PurposeOf(chunk.Key) (chunk.Purpose, bool)     { return chunk.ForLater, true }
func (t *fakeDisk) ArchiveBytes() int64                           { return 0 }
func (t *fakeDisk) Touch(chunk.Key, int, evict.Use)               {}
func (t *fakeDisk) Retain(map[chunk.Key][]bool)                   {}
func (t *fakeDisk) RetainLimit() int64                            { return 0 }

func (t *fakeDisk) RemoveChunk(key chunk.Key, i int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.chunks, chunkID{key, i})
	delete(t.zeros, chunkID{key, i})
}

func (t *fakeDisk) RemoveCorrupt(key chunk.Key, i int) bool {
	t.RemoveChunk(key, i)
	return true
}

func (t *fakeDisk) RemoveObject(key chunk.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.chunks {
		if k.key == key {
			delete(t.chunks, k)
		}
	}
	for k := range t.zeros {
		if k.key == key {
			delete(t.zeros, k)
		}
	}
}

func (t *fakeDisk) RenameObject(from, to chunk.Key) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, c := range t.chunks {
		if k.key == from {
			delete(t.chunks, k)
			t.chunks[chunkID{to, k.index}] = c
		}
	}
	return nil
}

func (t *fakeDisk) RecordObject(o chunk.Object) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.objects[o.Key] = o
}

func (t *fakeDisk) Objects() (all []chunk.Object) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.chunks {
		if o, ok := t.objects[k.key]; ok {
			all = append(all, o)
		}
	}
	return all
}

func (t *fakeDisk) Stats() disk.Stats                  { return disk.Stats{Limit: t.limit} }
func (t *fakeDisk) FreeSpace() (int64, int64, error)   { return 0, 0, nil }
func (t *fakeDisk) Check(context.Context)              {}
func (t *fakeDisk) OnFaultChange(func())               {}
func (t *fakeDisk) SetLimits(disk.Limits)              {}
func (t *fakeDisk) PruneRequests() <-chan struct{}     { return nil }
func (t *fakeDisk) Prune(context.Context) (int, error) { return 0, nil }

func (t *fakeDisk) RetainedBytes() int64        { return 0 }
func (t *fakeDisk) Close(context.Context) error { return nil }

func (t *fakeDisk) count() int { t.mu.Lock(); defer t.mu.Unlock(); return len(t.chunks) }

const fakeBlockSize = 16 * kib // a chunk of the tests has several blocks

func (c *fakeDiskChunk) Len() int             { return len(c.data) }
func (c *fakeDiskChunk) Digest() chunk.Digest { return c.digest }
func (c *fakeDiskChunk) ReadBlocks(buf []byte, off int) ([]byte, error) {
	if n := copy(buf, c.data[off:min(len(c.data), off/fakeBlockSize*fakeBlockSize+fakeBlockSize)]); c.badFrom == 0 || off+n <= c.badFrom {
		return buf[:n], nil
	}
	return nil, errBadChecksum
}
func (c *fakeDiskChunk) File(_, _ int64) (*os.File, bool) { return nil, false }
func (c *fakeDiskChunk) ComputeDigest() (chunk.Digest, error) {
	if c.badFrom != 0 {
		return chunk.Digest{}, errBadChecksum
	}
	return blake3.Sum256(c.data), nil
}

func (c *fakeDiskChunk) Verify() error {
	if c.badFrom != 0 {
		return errBadChecksum
	}
	c.verified = true
	return nil
}
func (c *fakeDiskChunk) IsDeleted() bool { return false }
func (c *fakeDiskChunk) Close() error    { return nil }
