package backends

import (
	"errors"
	"io"
	"sync"

	"glimpse/cachestore/chunk"
)

// PartWriter sends an object in parts, several at the same time. A caller uses either StartPart with its own buffers,
// or Write, which collects the parts in a PartStream.
type PartWriter interface {
	Writer
	// PartSize returns the size of the next part, which grows if the store limits the parts. The last may be smaller.
	PartSize() int64
	// FitParts plans the parts for an unknown size: they grow as far as largestObject needs, but not beyond
	// largestPart. Call it before the first part.
	FitParts(largestObject, largestPart int64)
	// BorrowFrom gives Write the memory for more than one part. Call it before the first part.
	BorrowFrom(lend chunk.Lender)
	// AwaitRoom waits until the store is fast enough for the caller to hold a further part, at most until the running
	// parts have ended. Any goroutine may call it.
	AwaitRoom(size int64)
	// StartPart waits until another request helps, and begins to send the next part. A part smaller than PartSize is
	// the last one. wait returns when the part is stored, or with the error. The caller must call it, and keeps the
	// buffers until then, so the writer can send the part again without a copy. Parts end in any order.
	// Parts have no queue: a client would end its body long before a slow store has it, and a load balancer would
	// cut the silent request.
	StartPart(bufs ...[]byte) (wait func() error)
}

var errDetached = errors.New("read of a part after the end of its request")

// PartBody is a request body from the buffers of the caller. The HTTP client can read for a moment after the end of a
// request, until Detach. Then the caller may reuse the buffers.
type PartBody struct {
	mu       sync.Mutex
	bufs     [][]byte
	size     int64
	detached bool
	progress func()
}

// NewPartBody returns a body with the bytes of all bufs. Each read calls progress.
func NewPartBody(bufs [][]byte, progress func()) *PartBody {
	b := &PartBody{bufs: bufs, progress: progress}
	for _, p := range bufs {
		b.size += int64(len(p))
	}
	return b
}

// Size returns the size in bytes.
func (b *PartBody) Size() int64 { return b.size }

// NewReader returns a reader that begins at the first byte. A repeated request needs a new one.
func (b *PartBody) NewReader() io.ReadSeeker { return &partReader{PartBody: b} }

// Detach returns when no reader uses the buffers. Later reads return an error.
func (b *PartBody) Detach() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.detached = true
}

type partReader struct {
	*PartBody
	pos int64
}

// Read copies bytes from the current position.
func (b *partReader) Read(p []byte) (n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	//mutate:false TestPartIsNotReadAfterItsRequest
	if b.detached {
		return 0, errDetached
	}
	b.progress()
	skip := b.pos
	for _, buf := range b.bufs {
		if n == len(p) {
			break
		}
		if skip >= int64(len(buf)) {
			skip -= int64(len(buf))
			continue
		}
		n += copy(p[n:], buf[skip:])
		skip = 0
	}
	b.pos += int64(n)
	if n == 0 && len(p) > 0 {
		err = io.EOF
	}
	return n, err
}

// Seek changes the position. The SDK for S3 needs it to sign the part.
func (b *partReader) Seek(off int64, whence int) (int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch whence {
	case io.SeekCurrent:
		off += b.pos
	case io.SeekEnd:
		off += b.size
	}
	if off < 0 || off > b.size {
		return 0, errors.New("seek beyond the end of a part")
	}
	b.pos = off
	return off, nil
}

// SparseWriter is an additional interface of Writers that need no space for zeros.
type SparseWriter interface {
	Writer
	// LeaveHoles leaves out blocks of zeros in the data. Call it before the first Write.
	LeaveHoles()
	// WriteHole appends n zeros.
	WriteHole(n int64) error
}
