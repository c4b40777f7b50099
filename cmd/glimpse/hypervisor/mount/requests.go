package mount

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// requestFormat is the version of the layout of the shared memory. A worker that doesn't know the
	// version ends, and the guests wait until the right version of the program is installed.
	requestFormat = 1
	// parkedFormat is requestFormat with parkedReads.
	parkedFormat = 2

	// maxData is the largest number of bytes in a read or write request.
	maxData = 64 << 10
	// maxRequests limits the requests that wait at the same time. Further ones stay in the kernel.
	maxRequests = 2048

	headerSize = 4 << 10
	slotSize   = maxData + 8<<10
	slotsEnd   = headerSize + maxRequests*slotSize
)

// requestHeader is the beginning of the shared memory. Slots follow at headerSize, and parkedReads at slotsEnd.
type requestHeader struct {
	magic  [8]byte
	format uint32
	used   uint32     // the number of slots that have ever been in use
	init   [1024]byte // the first request of the connection; it begins with its length
	// stopping is not 0 while the mount waits for its end. Earlier versions ignore it.
	stopping atomic.Uint32
}

var requestMagic = [8]byte{'g', 'l', 'i', 'm', 'p', 's', 'e'}

// requests is the memory with the requests that have no answer yet. It outlives the worker.
type requests struct {
	memory []byte
	header *requestHeader
	parked parkedReads

	mu    sync.Mutex
	freed sync.Cond
	free  []int // the slot that was used last comes last, so that few slots need memory
	used  [maxRequests]bool
}

// slot has space for a request and its answer. The layout is:
//
//	0      4 bytes: 1 if the answer is complete
//	8      the request, which begins with its length; length 0 marks a free slot
//	then   the answer, aligned to 8 bytes, which begins with its length
type slot struct {
	index  int
	memory []byte
}

// requestsName is the name of the shared memory in /proc.
const requestsName = "glimpse-requests"

// createRequests returns new shared memory.
func createRequests() (*os.File, error) {
	fd, err := unix.MemfdCreate(requestsName, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create memory for requests: %w", err)
	}
	f := os.NewFile(uintptr(fd), "requests")
	if err := f.Truncate(slotsEnd); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	_, err = f.WriteAt(append(requestMagic[:], requestFormat, 0, 0, 0), 0)
	return f, err
}

// openRequests maps the shared memory.
func openRequests(f *os.File) (*requests, error) {
	memory, err := unix.Mmap(int(f.Fd()), 0, slotsEnd+parkedSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map memory for requests: %w", err)
	}
	r := &requests{memory: memory, header: (*requestHeader)(unsafe.Pointer(&memory[0]))}
	r.freed.L = &r.mu
	if r.header.magic != requestMagic || r.header.format != requestFormat && r.header.format != parkedFormat {
		return nil, fmt.Errorf("another version of glimpse has mounted this folder (format %d, and this version knows %d); guests wait until you install that version again",
			r.header.format, parkedFormat)
	}
	if err := f.Truncate(int64(len(memory))); err != nil { // earlier versions have no space for parked reads
		return nil, fmt.Errorf("enlarge memory for requests: %w", err)
	}
	r.parked.format = &r.header.format
	r.parked.entries = unsafe.Slice((*fuse.ReadIn)(unsafe.Pointer(&memory[slotsEnd])), maxParked)
	for i := maxRequests - 1; i >= 0; i-- {
		if i >= int(r.header.used) || r.slot(i).isFree() {
			r.free = append(r.free, i)
		}
	}
	return r, nil
}

// setStopping tells all workers whether the mount waits for its end.
func (d descriptors) setStopping(is bool) error {
	value := []byte{0}
	if is {
		value[0] = 1
	}
	_, err := d.requests.WriteAt(value, int64(unsafe.Offsetof(requestHeader{}.stopping)))
	return err
}

// isStopping reports whether the mount waits for its end.
func (r *requests) isStopping() bool { return r.header.stopping.Load() != 0 }

// hasServed reports whether the kernel has sent a request.
func (r *requests) hasServed() bool { return r.header.init[0] != 0 }

// listPending returns the requests that the previous worker has left.
func (r *requests) listPending() (list []slot) {
	for i := range min(int(r.header.used), maxRequests) {
		if s := r.slot(i); !s.isFree() {
			s.lock()
			r.used[i] = true
			list = append(list, s)
		}
	}
	return list
}

func (r *requests) slot(i int) slot {
	return slot{i, r.memory[headerSize+i*slotSize:][:slotSize:slotSize]}
}

// take returns a free slot. It waits if there is none.
func (r *requests) take() slot {
	r.mu.Lock()
	for len(r.free) == 0 {
		r.freed.Wait()
	}
	s := r.slot(r.free[len(r.free)-1])
	r.free = r.free[:len(r.free)-1]
	isNew := !r.used[s.index]
	r.used[s.index] = true
	atomic.StoreUint32(&r.header.used, max(r.header.used, uint32(s.index)+1))
	r.mu.Unlock()
	if isNew {
		s.lock()
	}
	return s
}

// release empties a slot.
func (r *requests) release(s slot) {
	s.clear()
	r.mu.Lock()
	r.free = append(r.free, s.index)
	r.mu.Unlock()
	r.freed.Signal()
}

// lock keeps the slot in memory. If a worker is killed while the kernel copies a request or an answer, the
// kernel can't load missing pages, and the request would fail.
func (s slot) lock() { _ = unix.Mlock(s.memory) }

func (s slot) word(i int) *uint32 { return (*uint32)(unsafe.Pointer(&s.memory[i])) }

func (s slot) isFree() bool {
	n := atomic.LoadUint32(s.word(8))
	return n == 0 || n > maxData+4<<10
}

func (s slot) clear() {
	atomic.StoreUint32(s.word(8), 0)
	atomic.StoreUint32(s.word(0), 0)
}

// buffer returns the space for a request.
func (s slot) buffer() []byte { return s.memory[8:][:maxData+4<<10] }

func (s slot) request() []byte { return s.memory[8:][:atomic.LoadUint32(s.word(8))] }

// answer returns the space for the answer.
func (s slot) answer() []byte { return s.memory[(8+len(s.request())+7)/8*8:] }

// spare returns the space of a slot without a request. It begins behind the length, so the next worker finds no request
// in the slot.
func (s slot) spare() []byte { return s.memory[16:] }

func (s slot) isAnswered() bool { return atomic.LoadUint32(s.word(0)) == 1 }

func (s slot) setAnswered() { atomic.StoreUint32(s.word(0), 1) }
