package cachestore

import (
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// pageSender is a connection that can send memory without copying it. SendPages is like Write, but the kernel
// may read b until the client has received the bytes, long after SendPages has returned.
type pageSender interface {
	SendPages(b []byte) (int, error)
}

// lentPages are the pages of chunk buffers that the kernel sends to clients without a copy. The copy would take
// more than half of the CPU time of a download from memory.
//
// Guarantees:
//
//   - A client never receives bytes of another chunk. Before a buffer that was lent gets new data, detach
//     replaces its pages. The kernel keeps the old ones until the last client has received them.
//   - Only verified chunks are lent, because the bytes of a running fetch can still change.
//   - Slow clients can't use up the memory with replaced pages. The queue of a connection keeps less than one
//     chunk more than the copy would take, because of huge pages that it needs only in part. At most maxBorrowers
//     responses use lent pages at the same time. The end of a response is always a copy, because it can stay in the
//     queue after the response has ended.
type lentPages struct{ borrowers atomic.Int32 }

// maxQueueBytes is the default limit of Linux for the queue of a connection (net.ipv4.tcp_wmem).
const maxQueueBytes = 4 << 20

func maxBorrowers(buffers int) int32 { return int32(max(1, buffers/8)) }

// pageWriter sends all bytes with SendPages.
type pageWriter struct{ pageSender }

func (w pageWriter) Write(b []byte) (int, error) { return w.SendPages(b) }

// lendPages returns a writer for the data of a pinned entry. It sends the data without a copy if w supports that
// and the client is fast. The first such client of a chunk gets a copy: if no other one follows, new pages for the
// buffer would take as much time as the copy.
func (r *reader) lendPages(w io.Writer, e *entry) io.Writer {
	to, ok := w.(pageSender)
	following := r.end - r.store.geometry.ChunkOffset(r.current.index+1)
	//mutate:replace TestEndOfResponseIsCopied following < maxQueueBytes => following < 0
	if !ok || !r.fast || r.current.fetched || following < maxQueueBytes || !e.buffer.detachable || !e.buffer.sent.Swap(true) {
		return w
	}
	if !r.borrows {
		if all := &r.store.lent.borrowers; all.Add(1) > maxBorrowers(r.store.pool.size()) {
			all.Add(-1)
			return w
		}
		r.borrows = true
	}
	e.buffer.lent.Store(true)
	return pageWriter{to}
}

// returnPages ends the use of lent pages by a response.
func (r *reader) returnPages() {
	if r.borrows {
		r.store.lent.borrowers.Add(-1)
		r.borrows = false
	}
}

// isDetachable reports whether detach works for buffers of the given size in mapped, which has no data yet. It
// doesn't if the memory of the process is locked.
func isDetachable(mapped []byte, size int64) bool {
	return size%int64(os.Getpagesize()) == 0 && unix.Madvise(mapped, unix.MADV_DONTNEED) == nil
}

// detach gives the buffer new pages if the kernel may still send the old ones.
func (b *buffer) detach() {
	b.sent.Store(false)
	//mutate:false TestLentPagesKeepTheirBytes
	if b.lent.Swap(false) {
		b.releasePages()
	}
}
