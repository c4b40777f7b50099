package cachestore

import (
	"context"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// uploadWriter caches the chunks of an upload. Until Publish they have a key that no reader
// knows, so a failed upload can't be read.
type uploadWriter struct {
	store   *Store
	key     chunk.Key
	toDisk  bool
	sums    bool // see blockSums
	lane    lane
	purpose chunk.Purpose

	mu      sync.Mutex
	ended   bool
	digests map[int]chunk.Digest // by chunk index; zero for a chunk of zeros
}

var _ chunk.SharingWriter = (*uploadWriter)(nil)

// NewWriter returns a writer for the chunks of the upload with the given token. memoryOnly
// keeps them off the disk. The caller ends the writer with Publish or Cancel.
func (s *Store) NewWriter(token string, memoryOnly bool) chunk.Writer {
	return &uploadWriter{
		store: s, key: chunk.UploadKey(token), toDisk: s.disk != nil && !memoryOnly, sums: memoryOnly,
		digests: map[int]chunk.Digest{},
	}
}

// UploadQuota returns the number of buffers that all uploads together may use.
func (s *Store) UploadQuota() int { return s.pool.uploadQuota() }

// SetStore implements chunk.SharingWriter.
func (w *uploadWriter) SetStore(id string) { w.lane = lane{classUpload, id} }

// SetPurpose implements chunk.SharingWriter.
func (w *uploadWriter) SetPurpose(p chunk.Purpose) { w.purpose = p }

// AcquireBuffers implements chunk.Writer. It fails if n exceeds the quota.
func (w *uploadWriter) AcquireBuffers(ctx context.Context, n int) ([]chunk.Buffer, error) {
	buffers, err := w.store.pool.acquire(ctx, bufferRequest{class: classUpload, count: n, lane: w.lane})
	if err != nil {
		return nil, err
	}
	list := make([]chunk.Buffer, n)
	for i, buf := range buffers {
		list[i] = &uploadBuffer{store: w.store, buffer: buf}
	}
	return list, nil
}

// uploadBuffer is a buffer that an upload fills.
type uploadBuffer struct {
	store  *Store
	buffer *buffer // nil after Release or AddChunk
}

func (b *uploadBuffer) Bytes() []byte { return b.buffer.data }

func (b *uploadBuffer) Release() {
	if buf := b.detach(); buf != nil {
		b.store.pool.release(buf)
	}
}

func (b *uploadBuffer) detach() *buffer {
	buf := b.buffer
	b.buffer = nil
	return buf
}

// AddChunk implements chunk.Writer. The chunk stays in memory until it is evicted. It is also
// written to disk, unless the dirty limit is reached.
func (w *uploadWriter) AddChunk(index int, b chunk.Buffer, n int, d chunk.Digest, zero bool) {
	own, ok := b.(*uploadBuffer)
	if !ok {
		b.Release()
		return
	}
	if zero {
		d = chunk.Digest{}
	}
	w.mu.Lock()
	ended := w.ended
	if !ended {
		w.digests[index] = d
	}
	w.mu.Unlock()
	if ended || zero {
		own.Release()
		return
	}
	buf := own.detach()
	if buf == nil {
		return
	}
	e := &entry{buffer: buf, length: n, id: chunkID{w.key, index}, digest: d, pins: 1}
	if w.sums {
		w.store.sums.add(d, e.data())
	}
	if w.store.memory.insert(e) && w.toDisk {
		w.store.disk.enqueue(e, evict.Use{Purpose: w.purpose, Role: chunk.Owned})
	}
	w.store.memory.unpin(e)
}

// Publish implements chunk.Writer.
func (w *uploadWriter) Publish(o chunk.Object) {
	if !w.finish() {
		return
	}
	s := w.store
	count := s.geometry.ChunkCount(o.Size)
	var zeroChunks []int
	for i, d := range w.digests {
		if i < count {
			s.observed.add(chunkID{o.Key, i}, d, count)
		}
		if d == (chunk.Digest{}) {
			zeroChunks = append(zeroChunks, i)
		}
	}
	if !w.toDisk || len(zeroChunks) == 0 {
		s.renameObject(w.key, o, false)
		return
	}
	//mutate:replace TestDroppedChunksStayDropped/zeros_of_an_upload s.disk.changes.begin(o.Key) => func() {}
	endChange := s.disk.changes.begin(o.Key)
	s.renameObject(w.key, o, false)
	started := s.startTask(func(ctx context.Context) {
		defer endChange()
		for _, i := range zeroChunks {
			if ctx.Err() != nil {
				return
			}
			s.disk.markZero(o, chunkID{o.Key, i})
		}
	})
	if !started {
		endChange()
	}
}

// Cancel implements chunk.Writer.
func (w *uploadWriter) Cancel() {
	if w.finish() {
		w.store.Drop(w.key)
	}
}

// finish reports whether this call has ended the upload.
func (w *uploadWriter) finish() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	wasEnded := w.ended
	w.ended = true
	return !wasEnded
}
