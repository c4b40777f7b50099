package cachestore

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/meter"
)

const (
	// slowWriteTime is the duration of a write of up to firstWriteBytes after which a client counts
	// as slow. A larger write may take as much longer. A slow client gets its data from the
	// reader's private buffer, so that it can't keep a chunk buffer in use.
	slowWriteTime = 20 * time.Millisecond
	// firstWriteBytes is the size of a write directly from a chunk buffer until the client has shown
	// that it is fast. Then one write sends the rest of the chunk, which needs a fifth less CPU time.
	firstWriteBytes = 1 << 20
)

// WriteTo sends the rest of the range.
func (r *reader) WriteTo(w io.Writer) (int64, error) {
	if err := r.beginCall(); err != nil {
		return 0, err
	}
	defer r.endCall()
	start := r.pos
	for r.pos < r.end {
		err := r.sendNext(w)
		if err != nil {
			return r.pos - start, err
		}
	}
	return r.pos - start, nil
}

// sendNext sends bytes of the chunk at pos.
func (r *reader) sendNext(w io.Writer) error {
	err := r.enterChunk()
	if err != nil {
		return err
	}
	hasTried, err := r.passChunk(w)
	if hasTried {
		return err
	}
	v, err := r.nextView()
	switch {
	case err != nil:
		return err
	case v.zero:
		return r.sendZeros(w, v)
	case v.entry != nil:
		return r.sendMemory(w, v)
	default:
		return r.sendDisk(w, v)
	}
}

// writeCounted writes b, counts the bytes and measures whether the client is slow.
func (r *reader) writeCounted(w io.Writer, b []byte, v view) error {
	began := time.Now()
	n, err := w.Write(b)
	r.slow = time.Since(began) > slowWriteTime*time.Duration(max(len(b), firstWriteBytes))/firstWriteBytes
	r.fast = !r.slow
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	r.countSent(int64(n), v)
	return err
}

// countSent advances the reader by n bytes.
func (r *reader) countSent(n int64, v view) {
	r.pos += n
	if !v.zero {
		r.current.sent += n
	}
	if !r.internal {
		r.store.stats.sentFrom(r.sourceOf(v)).Add(n)
		r.meter.AddBytes(meter.Source(r.originalSourceOf(v)), n)
	}
}

func (r *reader) sendZeros(w io.Writer, v view) error {
	for left := v.wanted.end - v.wanted.pos; left > 0 && r.ctx.Err() == nil; {
		n := min(left, maxPieceBytes, int64(len(r.store.arena.zeros)))
		if err := r.writeCounted(w, r.store.arena.zeros[:n], v); err != nil {
			return err
		}
		left -= n
	}
	return nil
}

// sendMemory sends data of a pinned chunk, and unpins it. It writes directly from the chunk
// buffer while the client is fast and no request waits for a buffer. Otherwise it copies a
// piece, unpins the chunk and writes the copy, so that a slow client blocks nobody.
func (r *reader) sendMemory(w io.Writer, v view) error {
	data := v.entry.data()[v.wanted.pos:v.wanted.end]
	r.recordUse(v)
	for len(data) > 0 && r.ctx.Err() == nil {
		//mutate:false TestStalledClientsDoNotBlockOthers
		if r.slow || r.store.pool.waiterCount.Load() > 0 || !r.store.memory.beginDirectSend(v.entry) {
			piece := r.privateBuffer()[:copy(r.privateBuffer(), data)]
			r.store.memory.unpin(v.entry)
			return r.writeCounted(w, piece, v)
		}
		n := len(data)
		if !r.fast {
			n = min(n, firstWriteBytes)
		}
		err := r.writeCounted(r.lendPages(w, v.entry), data[:n], v)
		r.store.memory.endDirectSend(v.entry)
		if err != nil {
			r.store.memory.unpin(v.entry)
			return err
		}
		data = data[n:]
	}
	r.store.memory.unpin(v.entry)
	return nil
}

// recordUse tells the policy of the memory about a read, once for each response and chunk. The disk may now
// take a chunk that it has refused before.
func (r *reader) recordUse(v view) {
	if e := v.entry; e.isUnread.Load() && e.isUnread.Swap(false) { // no hit: the origin has sent it for this read
		r.current.fetched = true
	}
	if v.wanted.pos != v.wanted.start || r.current.fetched {
		return
	}
	id, _ := v.entry.currentID()
	r.store.memory.recordUse(id)
	l := r.level.fetchingLevel(r.object, r.current.index)
	if r.mayJoinFetch == nil && l.keepsOnDisk(r.object, r.current.index) {
		r.store.disk.enqueueIfMissing(v.entry, l.useOf(r.object, r.current.index))
	}
}

// privateBuffer returns the reader's own buffer, and allocates it at the first call.
func (r *reader) privateBuffer() []byte {
	r.unread = nil
	if r.privateBuf == nil {
		r.privateBuf = r.store.copyBuffers.Get().(*[maxPieceBytes]byte)
	}
	return r.privateBuf[:]
}

// sendDisk sends data of a chunk on disk. It verifies each block right before it sends it.
// With verifyOnce it verifies the whole chunk at its first use, and then uses sendfile.
func (r *reader) sendDisk(w io.Writer, v view) error {
	if r.store.verifyOnce {
		if err := v.disk.Verify(); err != nil {
			return r.replaceDiskChunk(v, err)
		}
		if to, ok := w.(io.ReaderFrom); ok {
			if f, ok := v.disk.File(v.wanted.pos, v.wanted.end); ok {
				return r.sendFile(to, f, v)
			}
		}
	}
	buf := r.privateBuffer()
	for off := v.wanted.pos; off < v.wanted.end && r.ctx.Err() == nil; {
		b, err := v.disk.ReadBlocks(buf, int(off))
		if err != nil {
			return r.replaceDiskChunk(v, err)
		}
		b = b[:min(int64(len(b)), v.wanted.end-off)]
		err = r.writeCounted(w, b, v)
		if err != nil {
			return err
		}
		off += int64(len(b))
	}
	return nil
}

// sendFile uses sendfile(2) if w is a connection.
func (r *reader) sendFile(w io.ReaderFrom, f *os.File, v view) error {
	if _, err := f.Seek(v.wanted.pos, io.SeekStart); err != nil {
		return r.replaceDiskChunk(v, err)
	}
	want := v.wanted.end - v.wanted.pos
	n, err := w.ReadFrom(&io.LimitedReader{R: f, N: want})
	r.countSent(n, v)
	if err == nil && n < want {
		err = fmt.Errorf("chunk %d on disk: %w", r.current.index, io.ErrUnexpectedEOF)
	}
	return err
}

// replaceDiskChunk leaves a chunk that the disk can't return, and removes a corrupt one. The reader then fetches
// the chunk again. If the client already has a part of the corrupt copy, the copy stays open for
// checkReplacement.
func (r *reader) replaceDiskChunk(v view, err error) error {
	if r.ctx.Err() != nil {
		return nil // nextView returns the reason
	}
	r.store.removeCorrupt(r.object, r.store.currentID(r.object, r.current.index), v.disk, err)
	if r.current.badDisk != nil {
		return fmt.Errorf("chunk %d was corrupt on disk twice: %w", r.current.index, chunk.ErrCorrupt)
	}
	r.current.disk = nil
	if p := r.wantedRange(); p.pos > p.start {
		r.current.badDisk = v.disk
		return nil
	}
	_ = v.disk.Close()
	return nil
}

// checkReplacement compares the sent bytes of a corrupt disk chunk with its replacement. If
// they differ, the response must be cut.
func (r *reader) checkReplacement(v view) error {
	bad := r.current.badDisk
	if bad == nil {
		return nil
	}
	sentBuf, newBuf := make([]byte, diskBlockBytes), make([]byte, diskBlockBytes)
	for off := v.wanted.start; off < v.wanted.pos; {
		sent, err := bad.ReadBlocks(sentBuf, int(off))
		// The sent bytes had correct checksums then, and belong to a chunk with the same digest.
		//mutate:false TestDownloadContinuesWhenDiskFailsInsideChunk
		if err != nil && r.digest(v) == bad.Digest() {
			break
		}
		if err != nil {
			return fmt.Errorf("chunk %d: %w", r.current.index, chunk.ErrCorrupt)
		}
		sent = sent[:min(int64(len(sent)), v.wanted.pos-off)]
		correct, err := r.viewBytes(v, newBuf, off, len(sent))
		if err != nil || !bytes.Equal(sent, correct) {
			return fmt.Errorf("chunk %d: the client already has wrong bytes: %w", r.current.index, chunk.ErrCorrupt)
		}
		off += int64(len(sent))
	}
	r.current.badDisk = nil
	_ = bad.Close()
	return nil
}

// viewBytes returns n bytes of a view at off, or fewer up to the end of a disk block.
func (r *reader) viewBytes(v view, buf []byte, off int64, n int) ([]byte, error) {
	switch {
	case v.zero:
		return r.store.arena.zeros[:n], nil
	case v.entry != nil:
		return v.entry.data()[off:][:n], nil
	}
	b, err := v.disk.ReadBlocks(buf, int(off))
	return b[:min(len(b), n)], err
}
