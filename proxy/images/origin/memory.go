package origin

import (
	"context"

	"glimpse/backends"
	"glimpse/cachestore/chunk"

	"golang.org/x/sync/semaphore"
)

// Buffers is the memory for the extra requests of transfers: for parallel reads, and for further parts of writes.
type Buffers interface {
	// Lend returns a buffer without waiting, or nil.
	Lend() chunk.Buffer
	// LendQuota returns the number of buffers that all borrowers may hold together.
	LendQuota() int
}

type noBuffers struct{}

func (noBuffers) Lend() chunk.Buffer { return nil }
func (noBuffers) LendQuota() int     { return 0 }

// SetBuffers comes before the first read. Without it, each transfer has one request at a time.
func (rd *Reader) SetBuffers(b Buffers) { rd.buffers = b }

// LendParts lets w send several parts at the same time, while no download of this node waits for the same store.
func (rd *Reader) LendParts(st *Store, w backends.PartWriter) {
	downloads := rd.health.accessOf(st, w.Locator().AsOwn())
	w.BorrowFrom(func() chunk.Buffer {
		if downloads.isAwaited() {
			return nil
		}
		return rd.buffers.Lend()
	})
}

// ReservePart waits until a command has room for the memory that a writer allocates for its own part. Call it before
// the first read, because a waiting copy must hold no buffers. A node limits the number of its copies instead.
func (rd *Reader) ReservePart(ctx context.Context, size int64) (release func(), err error) {
	if m, ok := rd.buffers.(*commandMemory); ok {
		return m.reserve(ctx, size)
	}
	return func() {}, nil
}

// commandBuffers is the number of chunks that all transfers of a command hold together: nine parts for S3.
const commandBuffers = 36

// commandMemory implements Buffers for a process without a cache. It leaves no garbage, which would double the memory.
type commandMemory struct {
	chunkSize int64
	room      *semaphore.Weighted
	free      chan []byte
}

// NewCommandMemory returns the Buffers that all transfers of a command share.
func NewCommandMemory(chunkSize int64) Buffers {
	return &commandMemory{chunkSize, semaphore.NewWeighted(commandBuffers), make(chan []byte, commandBuffers)}
}

func (m *commandMemory) LendQuota() int { return commandBuffers }

func (m *commandMemory) Lend() chunk.Buffer {
	if !m.room.TryAcquire(1) {
		return nil
	}
	data := m.takeFree()
	if data == nil {
		data = make([]byte, m.chunkSize)
	}
	return commandBuffer{data, m}
}

// takeFree returns nil if no released buffer is left.
func (m *commandMemory) takeFree() []byte {
	select {
	case data := <-m.free:
		return data
	default:
		return nil
	}
}

// reserve gives all room to a part that is larger.
func (m *commandMemory) reserve(ctx context.Context, size int64) (release func(), err error) {
	n := min((size+m.chunkSize-1)/m.chunkSize, commandBuffers)
	if m.room.Acquire(ctx, n) != nil {
		return nil, context.Cause(ctx)
	}
	for range n {
		m.takeFree() // the part takes its place
	}
	return func() { m.room.Release(n) }, nil
}

type commandBuffer struct {
	data []byte
	from *commandMemory
}

func (b commandBuffer) Bytes() []byte { return b.data }

func (b commandBuffer) Release() {
	b.from.free <- b.data
	b.from.room.Release(1)
}
