package mount

import (
	"context"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	// maxReadsInSlots limits the reads of disks that wait in slots. The other slots stay free for all other requests.
	maxReadsInSlots = maxRequests * 3 / 4
	// maxParked limits the reads that wait without a slot. The kernel sends at most maxBackground reads in the
	// background, and one more for each thread of a guest.
	maxParked  = 2 * (maxBackground + 1)
	parkedSize = maxParked * int(unsafe.Sizeof(fuse.ReadIn{}))

	// mustPark is the status of a read that would wait, but must not keep its slot. The kernel never sees it.
	mustPark = fuse.Status(1000)
)

// parkedReads is the part of the shared memory with the reads that wait without a slot. An entry is a copy of the
// request, and is free if its length is 0.
//
// Versions that know only slots would never answer these reads. So the memory has parkedFormat while an entry is in
// use, and only then: at all other times, such a version can take over the mount.
type parkedReads struct {
	format  *uint32
	entries []fuse.ReadIn

	mu   sync.Mutex
	free []*fuse.ReadIn
	used int // the number of entries that are in use or in free; the others need no memory
}

// listPending returns the reads that the previous worker has left.
func (p *parkedReads) listPending() (list []*fuse.ReadIn) {
	if atomic.LoadUint32(p.format) != parkedFormat {
		return nil
	}
	p.used = len(p.entries)
	for i := range p.entries {
		if e := &p.entries[i]; e.Length == 0 {
			p.free = append(p.free, e)
		} else {
			list = append(list, e)
		}
	}
	if len(list) == 0 {
		atomic.StoreUint32(p.format, requestFormat)
	}
	return list
}

// add stores a read. It returns nil if no entry is free.
func (p *parkedReads) add(in fuse.ReadIn) (e *fuse.ReadIn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch n := len(p.free); {
	case n > 0:
		e, p.free = p.free[n-1], p.free[:n-1]
	case p.used < len(p.entries):
		e = &p.entries[p.used]
		p.used++
	default:
		return nil
	}
	//mutate:delete TestManyWaitingReadsStopNoOtherFile
	atomic.StoreUint32(p.format, parkedFormat)
	length := in.Length
	in.Length = 0
	*e = in
	atomic.StoreUint32(&e.Length, length) // the length comes last: it makes the copy valid
	return e
}

func (p *parkedReads) remove(e *fuse.ReadIn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	atomic.StoreUint32(&e.Length, 0)
	p.free = append(p.free, e)
	if len(p.free) == p.used {
		atomic.StoreUint32(p.format, requestFormat)
	}
}

// park takes over a read from its slot. If the worker ends before the slot is free, the next one answers the read
// twice, and the kernel ignores the second answer.
func (w *worker) park(in fuse.ReadIn) {
	if e := w.requests.parked.add(in); e != nil {
		go w.answerParked(e)
	} else {
		go w.awaitData(&in) // more reads than the kernel can have: this one would be lost with the worker
	}
}

func (w *worker) answerParked(e *fuse.ReadIn) {
	w.awaitData(e)
	w.requests.parked.remove(e)
}

// awaitData answers a read that has no slot. Thousands of them can wait, so the read has no buffer meanwhile.
func (w *worker) awaitData(in *fuse.ReadIn) {
	sha1, _ := w.files.disk(in.NodeId)
	ctx, end := w.callers.watch(&in.InHeader)
	defer end()
	last := *in
	last.Offset += uint64(max(in.Size, 1) - 1)
	for _, at := range []*fuse.ReadIn{in, &last} { // a read covers at most two blocks
		if _, status := w.files.awaitDisk(ctx, at, sha1, make([]byte, 1)); !status.Ok() {
			w.answerRead(in, func([]byte) (int, fuse.Status) { return 0, status })
			return
		}
	}
	isAnswered := w.answerRead(in, func(buffer []byte) (int, fuse.Status) {
		return w.files.readStored(in, sha1, buffer)
	})
	if !isAnswered { // the host could not store the blocks
		data := make([]byte, in.Size)
		n, status := w.files.awaitDisk(ctx, in, sha1, data)
		w.answerRead(in, func(buffer []byte) (int, fuse.Status) { return copy(buffer, data[:n]), status })
	}
}

// answerRead sends what read returns, unless that is mustPark. It uses a slot, because only locked memory is safe for
// an answer; see slot.lock.
func (w *worker) answerRead(in *fuse.ReadIn, read func(buffer []byte) (int, fuse.Status)) (isAnswered bool) {
	s := w.requests.take()
	defer w.requests.release(s)
	out := s.spare()
	reply := (*fuse.OutHeader)(unsafe.Pointer(&out[0]))
	n, status := read(out[unsafe.Sizeof(*reply):][:in.Size])
	if status == mustPark {
		return false
	}
	*reply = newErrorReply(&in.InHeader, status)
	reply.Length += uint32(n)
	w.send(&in.InHeader, out)
	return true
}

// readStored reads a disk without waiting. It returns mustPark if the data is missing.
func (f *fileSystem) readStored(in *fuse.ReadIn, sha1 string, buffer []byte) (int, fuse.Status) {
	n, status := f.awaitDisk(noWait, in, sha1, buffer)
	if status == fuse.EINTR {
		status = mustPark
	}
	return n, status
}

// callers gives all parked reads of a thread one callerContext, because each of them reads /proc every second.
type callers struct {
	mu      sync.Mutex
	threads map[uint32]*caller
}

type caller struct {
	ctx   context.Context
	end   func()
	reads int
}

// watch returns the context of a read, and a function that the read must call at its end.
func (c *callers) watch(h *fuse.InHeader) (context.Context, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := h.Pid
	thread := c.threads[id]
	if thread == nil {
		thread = &caller{}
		thread.ctx, thread.end = newCallerContext(nil, h)
		if c.threads == nil {
			c.threads = map[uint32]*caller{}
		}
		c.threads[id] = thread
	}
	thread.reads++
	return thread.ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		thread.reads--
		if thread.reads == 0 {
			thread.end()
			delete(c.threads, id)
		}
	}
}
