package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing/synctest"

	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/memfs"
)

const (
	chunkSize         = 4 << 10 // bytes
	diskBytesPerChunk = 8 << 10 // disk space that the cache reserves for each chunk
)

// Result contains numbers of chunks.
type Result struct{ Served, Missed, Written int }

// Hits returns the fraction of served chunks that came from the cache.
func (r Result) Hits() float64 { return 1 - float64(r.Missed)/float64(r.Served) }

// Writes returns the number of chunks written to disk per served chunk.
func (r Result) Writes() float64 { return float64(r.Written) / float64(r.Served) }

func (r Result) String() string {
	return fmt.Sprintf("hits %.3f, disk writes %.3f per served byte", r.Hits(), r.Writes())
}

// ReplayStore replays a trace with the real cache store. memory and onDisk are its sizes in
// chunks. It runs in a bubble of synctest.
func ReplayStore(ctx context.Context, t Trace, memory, onDisk int) (Result, error) {
	var res Result
	o := &origin{}
	fs := &countingFS{FS: memfs.New(0)}
	s, err := cachestore.Open(ctx, cachestore.Config{
		Geometry: chunk.Geometry{ChunkSize: chunkSize, ChunksPerExtent: 16}, Memory: int64(memory) * chunkSize, ReadAhead: 0, FetchStreams: 1,
		Disk: disk.Config{Path: "/cache", Size: int64(onDisk) * diskBytesPerChunk, FS: fs, HighMark: disk.DefaultHighMark, LowMark: disk.DefaultLowMark},
	})
	if err != nil {
		return res, err
	}
	l := s.NewLevel("client", s.NewLevel("zone", s.NewLevel("home", o)))
	for _, r := range t.Requests {
		obj := chunk.Object{Key: chunk.Key(fmt.Sprint("p:", r.Image)), Size: int64(t.Sizes[r.Image]) * chunkSize, Validator: "v"}
		b, err := l.Open(ctx, obj, int64(r.From)*chunkSize, int64(r.To-r.From)*chunkSize)
		if err != nil {
			return res, err
		}
		_, err = b.WriteTo(io.Discard)
		if err = errors.Join(err, b.Close()); err != nil {
			return res, err
		}
		res.Served += r.To - r.From
		synctest.Wait() // for pending writes, so that the result does not depend on the scheduler
		if _, err := s.Prune(ctx); err != nil {
			return res, err
		}
	}
	res.Missed, res.Written = int(o.chunks.Load()), int(fs.chunks.Load())
	return res, s.Close(ctx)
}

// origin returns chunks with unique content and counts them.
type origin struct{ chunks atomic.Int64 }

func (o *origin) OpenRange(_ context.Context, obj chunk.Object, off, n int64) (chunk.Stream, error) {
	return &stream{o, obj.Key, off, off + n}, nil
}

type stream struct {
	o       *origin
	key     chunk.Key
	at, end int64
}

func (s *stream) Next() (chunk.Piece, error) {
	if s.at >= s.end {
		return chunk.Piece{}, io.EOF
	}
	b := make([]byte, chunkSize)
	copy(b, s.key)
	binary.LittleEndian.PutUint64(b[64:], uint64(s.at)+1)
	p := chunk.Piece{Index: int(s.at / chunkSize), Off: s.at, Len: chunkSize, Data: b}
	s.at += chunkSize
	s.o.chunks.Add(1)
	return p, nil
}

func (s *stream) Close() error { return nil }

// countingFS is a file system that counts the chunks written to it.
type countingFS struct {
	*memfs.FS
	chunks atomic.Int64
}

func (c *countingFS) Create(name string) (vfs.File, error) {
	f, err := c.FS.Create(name)
	return &file{f, c}, err
}

type file struct {
	vfs.File
	c *countingFS
}

func (f *file) Write(p []byte) (int, error) {
	if len(p) == chunkSize { // other writes are metadata
		f.c.chunks.Add(1)
	}
	return f.File.Write(p)
}
