package operations

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"io"
	"slices"
	"sync"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
)

const (
	// maxLoaded is the number of chunks that a storedFile keeps.
	maxLoaded = 8
	// maxReadRun is the number of chunks that one read gets at the same time.
	maxReadRun = maxLoaded / 2
	// sumBlock is the size of a block with a checksum.
	sumBlock = 64 << 10
)

// storedFile reads an object in any order, usually without the cache. It compares each chunk with its digest. The clusters of a
// qcow2 file can be in any order. So later reads of a chunk get only the blocks that they need, and compare them with checksums
// from that time. Several goroutines may use it.
//
// The reads may begin while the data is still being uploaded. Then receive adds the chunks that arrive. Reads of chunks that
// are no longer in memory wait until the store has the object.
type storedFile struct {
	early  bool            // the reads begin before the store has the object
	ctx    context.Context // of all reads
	source rangeReader
	size   int64
	chunk  int64

	stored chan struct{} // closed when the store has the object, or when the upload has failed
	// These are set before that.
	at      origin.Resolved
	segment func(ctx context.Context, i int) (chunk.Segment, error) // of the manifest
	failed  error                                                   // of the upload

	mu       sync.Mutex // not held during reads
	loaded   []*loadedChunk
	sums     map[int64][]uint64 // of the blocks of chunks that were read, by the index of the chunk
	seed     maphash.Seed
	rereads  int           // of blocks
	latest   int64         // greatest index that was read
	received int64         // number of chunks that receive has got
	more     chan struct{} // closed when it gets the next one
	partial  []byte        // begin of this chunk
}

// rangeReader writes a part of an object to w.
type rangeReader func(ctx context.Context, at origin.Resolved, off, n int64, w io.Writer) (int64, error)

type loadedChunk struct {
	index int64
	ready chan struct{} // closed when data and err are set
	data  []byte
	err   error
}

// newStoredFile returns a file with size bytes. The caller calls setStored when the store has it.
func (s *Uploader) newStoredFile(ctx context.Context, size int64) *storedFile {
	return &storedFile{ctx: ctx, source: s.reader.ReadRange, size: size, chunk: s.geometry.ChunkSize, stored: make(chan struct{}), sums: map[int64][]uint64{}, seed: maphash.MakeSeed(), more: make(chan struct{})}
}

func (f *storedFile) setStored(at origin.Resolved, segment func(ctx context.Context, i int) (chunk.Segment, error)) *storedFile {
	f.at, f.segment = at, segment
	close(f.stored)
	return f
}

// setFailed ends all reads, because the upload of the data has failed.
func (f *storedFile) setFailed(err error) {
	f.failed = err
	close(f.stored)
}

// awaitStored returns when the upload of the data has ended, with its error.
func (f *storedFile) awaitStored(ctx context.Context) error {
	select {
	case <-f.stored:
		return f.failed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// receive gets the next bytes of the upload. It copies them. last marks the end of a chunk. If there is no room, it forgets chunks
// that a reader has passed. Without such chunks, it does not keep the new one: the reader is slower than the upload.
func (f *storedFile) receive(data []byte, last bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.loaded) == maxLoaded {
		f.loaded = slices.DeleteFunc(f.loaded, func(c *loadedChunk) bool { return c.index < f.latest-1 })
	}
	keep := len(f.loaded) < maxLoaded
	if keep {
		if f.partial == nil {
			f.partial = make([]byte, 0, f.chunk)
		}
		f.partial = append(f.partial, data...)
	}
	if !last {
		return
	}
	if whole := min(f.chunk, f.size-f.received*f.chunk); keep && int64(len(f.partial)) == whole {
		c := &loadedChunk{index: f.received, ready: make(chan struct{}), data: f.partial}
		close(c.ready)
		f.loaded = append(f.loaded, c)
	}
	f.partial = nil
	f.received++
	close(f.more)
	f.more = make(chan struct{})
}

func (f *storedFile) disk() rawdisk.File {
	return rawdisk.File{
		Key: "stored", Size: f.size, ChunkSize: f.chunk,
		Open: func(ctx context.Context, off, n int64) (chunk.Body, error) { return &storedRange{f, ctx, off, n}, nil },
	}
}

// storedRange is a range of a storedFile. Package rawdisk only calls WriteTo and Close.
type storedRange struct {
	file   *storedFile
	ctx    context.Context
	off, n int64
}

func (r *storedRange) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }
func (r *storedRange) Close() error             { return nil }

func (r *storedRange) WriteTo(w io.Writer) (sent int64, err error) {
	for r.n > 0 && err == nil {
		index, skip := r.off/r.file.chunk, r.off%r.file.chunk
		part := min(r.n, r.file.chunk-skip)
		var n int64
		c, lerr := r.file.load(r.ctx, index)
		switch {
		case lerr != nil:
			err = lerr
		case c != nil:
			n, err = c.writeRange(r.ctx, w, skip, part)
		default:
			n, err = r.file.writeBlocks(r.ctx, w, index, skip, part)
		}
		sent, r.off, r.n = sent+n, r.off+n, r.n-n
	}
	return sent, err
}

func (c *loadedChunk) writeRange(ctx context.Context, w io.Writer, skip, n int64) (int64, error) {
	if err := pause.Until(ctx, c.ready); err != nil {
		return 0, err
	}
	if c.err != nil {
		return 0, c.err
	}
	k, err := w.Write(c.data[skip : skip+n])
	return int64(k), err
}

// load returns a chunk that is in memory now or soon, or nil if the chunk was read before.
func (f *storedFile) load(ctx context.Context, index int64) (*loadedChunk, error) {
	select {
	case <-f.stored:
	default:
		if c, err := f.awaitReceived(ctx, index); c != nil || err != nil {
			return c, err
		}
	}
	if f.failed != nil {
		return nil, f.failed
	}
	return f.loadStored(index), nil
}

// awaitReceived returns a chunk of the running upload. It returns nil when the store has the object.
func (f *storedFile) awaitReceived(ctx context.Context, index int64) (*loadedChunk, error) {
	for {
		f.mu.Lock()
		c, more := f.findLoaded(index), f.more
		if index < f.received {
			more = nil // the chunk was not kept
		}
		f.mu.Unlock()
		if c != nil {
			return c, nil
		}
		select {
		case <-f.stored:
			return nil, nil
		case <-more:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// findLoaded returns a chunk in memory, or nil. The caller has locked f.mu.
func (f *storedFile) findLoaded(index int64) *loadedChunk {
	i := slices.IndexFunc(f.loaded, func(c *loadedChunk) bool { return c.index == index })
	if i < 0 {
		return nil
	}
	c := f.loaded[i]
	f.latest = max(f.latest, index)
	f.loaded = append(slices.Delete(f.loaded, i, i+1), c)
	return c
}

// loadStored reads a chunk from the store, unless it is in memory or was read before.
func (f *storedFile) loadStored(index int64) *loadedChunk {
	f.mu.Lock()
	if c := f.findLoaded(index); c != nil || f.sums[index] != nil {
		f.mu.Unlock()
		return c
	}
	run := make([]*loadedChunk, f.runLength(index))
	for i := range run {
		run[i] = &loadedChunk{index: index + int64(i), ready: make(chan struct{})}
	}
	f.loaded = append(f.loaded, run...)
	f.loaded = slices.Delete(f.loaded, 0, max(len(f.loaded)-maxLoaded, 0))
	f.mu.Unlock()
	c := f.newCollector(index, func(i int, data []byte) error {
		f.finishLoad(run[int64(i)-index], slices.Clone(data), f.checkChunk(i, data))
		return nil
	})
	off := index * f.chunk
	_, err := f.source(f.ctx, f.at, off, min(int64(len(run))*f.chunk, f.size-off), c)
	for _, rest := range run[int64(c.Index)-index:] {
		f.finishLoad(rest, nil, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return run[0]
}

// runLength returns the number of chunks to read from index on. Only a reader that goes through the file in order gets
// further chunks, because these displace others. The caller has locked f.mu.
func (f *storedFile) runLength(index int64) (n int64) {
	isKnown := func(i int64) bool {
		return f.sums[i] != nil || slices.ContainsFunc(f.loaded, func(c *loadedChunk) bool { return c.index == i })
	}
	isInOrder := isKnown(index-1) && f.rereads <= len(f.sums)
	for n = 1; isInOrder && n < maxReadRun && (index+n)*f.chunk < f.size && !isKnown(index+n); {
		n++
	}
	return n
}

func (f *storedFile) finishLoad(c *loadedChunk, data []byte, err error) {
	c.data, c.err = data, err
	sums := f.sumBlocks(data)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil { // the next read tries again
		f.loaded = slices.DeleteFunc(f.loaded, func(other *loadedChunk) bool { return other == c })
	} else {
		f.sums[c.index] = sums
	}
	close(c.ready)
}

func (f *storedFile) newCollector(first int64, take func(index int, data []byte) error) *chunk.Collector {
	return &chunk.Collector{Geometry: chunk.Geometry{ChunkSize: f.chunk}, Size: f.size, Index: int(first), Take: take}
}

func (f *storedFile) sumBlocks(data []byte) (sums []uint64) {
	for b := range slices.Chunk(data, sumBlock) {
		sums = append(sums, maphash.Bytes(f.seed, b))
	}
	return sums
}

// writeBlocks writes a part of a chunk that was read before. It reads only the blocks with this part.
func (f *storedFile) writeBlocks(ctx context.Context, w io.Writer, index, skip, n int64) (int64, error) {
	f.mu.Lock()
	sums := f.sums[index]
	f.rereads++
	f.mu.Unlock()
	begin, off := skip/sumBlock, index*f.chunk
	end := min((skip+n+sumBlock-1)/sumBlock*sumBlock, f.chunk, f.size-off)
	data, err := f.read(ctx, off+begin*sumBlock, end-begin*sumBlock)
	if err != nil {
		return 0, err
	}
	//mutate:false TestLaterReadsOfDamagedChunkFail
	if got := f.sumBlocks(data); !slices.Equal(got, sums[begin:int(begin)+len(got)]) {
		return 0, chunk.ErrCorrupt
	}
	k, err := w.Write(data[skip-begin*sumBlock:][:n])
	return int64(k), err
}

// copyTo writes the whole file. It compares each chunk with its digest first.
func (f *storedFile) copyTo(ctx context.Context, w io.Writer) error {
	_, err := f.source(ctx, f.at, 0, f.size, f.newCollector(0, func(index int, data []byte) error {
		err := f.checkChunk(index, data)
		if err == nil {
			_, err = w.Write(data)
		}
		return err
	}))
	return err
}

// checkChunk returns chunk.ErrCorrupt if a chunk has another digest than before.
func (f *storedFile) checkChunk(index int, data []byte) error {
	s, err := f.segment(f.ctx, index/chunk.SegmentChunks)
	if err != nil || s == nil {
		return err
	}
	want, zero, known := s.Digest(index % chunk.SegmentChunks)
	//mutate:replace TestConversionLeavesForeignAndDamagedData known && => known && false &&
	if known && (zero != chunk.IsZero(data) || !zero && blake3.Sum256(data) != want) {
		return chunk.ErrCorrupt
	}
	return nil
}

func (f *storedFile) read(ctx context.Context, off, n int64) ([]byte, error) {
	w := fixedBuffer{make([]byte, 0, n)}
	_, err := f.source(ctx, f.at, off, n, &w)
	return w.data, err
}

// fixedBuffer collects data up to its capacity.
type fixedBuffer struct{ data []byte }

func (b *fixedBuffer) Write(p []byte) (int, error) {
	if len(p) > cap(b.data)-len(b.data) {
		return 0, io.ErrShortWrite
	}
	b.data = append(b.data, p...)
	return len(p), nil
}
