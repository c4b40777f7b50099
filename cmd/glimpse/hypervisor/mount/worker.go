package mount

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	opRead, opInit, opInterrupt = 15, 26, 36
	// maxBackground limits the requests of which the kernel sends several at once: read-ahead and direct reads. The
	// limit holds for the whole mount, so reads that wait for one disk must not reach it. Linux allows no higher one.
	maxBackground = 65535
	// maxIdle is the number of threads that wait for requests.
	maxIdle = 3
)

// worker answers the requests of the kernel.
type worker struct {
	device   int
	requests *requests
	files    *fileSystem
	protocol *fuse.ProtocolServer
	log      *slog.Logger
	idle     atomic.Int32
	callers  callers
	ended    chan error // has space for one error
}

// fuseOptions are the same in each worker, because the kernel keeps the options of the first one. Only raiseLimits can
// change some of them.
func fuseOptions(log *slog.Logger) *fuse.MountOptions {
	return &fuse.MountOptions{
		Name: "glimpse", MaxWrite: maxData, MaxBackground: maxBackground, DisableReadDirPlus: true,
		CongestionThreshold:  maxBackground, // above it, the kernel reads no file ahead
		ExtraCapabilities:    fuse.CAP_ASYNC_DIO,
		DisabledCapabilities: fuse.CAP_PASSTHROUGH | fuse.CAP_NO_OPEN_SUPPORT,
		Logger:               slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}

// run serves the folder until it is unmounted. It first answers the requests that the previous worker has
// left.
func (w *worker) run(ready func()) error {
	w.protocol, w.ended = fuse.NewProtocolServer(w.files, fuseOptions(w.log)), make(chan error, 1)
	if n := *(*uint32)(unsafe.Pointer(&w.requests.header.init)); n > 0 {
		w.protocol.HandleRequest([][]byte{w.requests.header.init[:n]}, [][]byte{make([]byte, 4<<10)})
	}
	parked, pending := w.requests.parked.listPending(), w.requests.listPending() // before any goroutine takes a slot
	for _, e := range parked {
		go w.answerParked(e)
	}
	for _, s := range pending {
		header := (*fuse.InHeader)(unsafe.Pointer(&s.request()[0]))
		if header.Opcode == opInit {
			w.answer(s)
			continue
		}
		//mutate:delete TestNextWorkerContinuesRequests
		w.files.repeated.Store(header.Unique, nil)
		go w.answer(s)
	}
	go w.receive()
	ready()
	return <-w.ended
}

// receive reads and answers requests. It starts another goroutine if no other one waits for requests, and
// returns if enough of them do.
func (w *worker) receive() {
	for w.becomeIdle() {
		s := w.requests.take()
		err := w.read(s)
		idle := w.idle.Add(-1)
		if err != nil {
			select {
			case w.ended <- err:
			default:
			}
			return
		}
		if idle == 0 {
			go w.receive()
		}
		w.answer(s)
	}
}

// becomeIdle counts a goroutine that will wait for a request, unless enough of them do. Each one keeps a slot, so too
// many would leave none for the answers of parked reads.
func (w *worker) becomeIdle() bool {
	for n := w.idle.Load(); n < maxIdle; n = w.idle.Load() {
		if w.idle.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

func (w *worker) read(s slot) error {
	for {
		s.clear()
		n, err := unix.Read(w.device, s.buffer())
		switch {
		case n > 0:
			return nil
		case n == 0 || errors.Is(err, unix.ENODEV):
			return errUnmounted
		case !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.ENOENT):
			return err
		}
	}
}

// answer executes the request in a slot, unless the previous worker has done so, and sends the answer.
func (w *worker) answer(s slot) {
	defer w.requests.release(s)
	in, out := s.request(), s.answer()
	header := (*fuse.InHeader)(unsafe.Pointer(&in[0]))
	reply := (*fuse.OutHeader)(unsafe.Pointer(&out[0]))
	defer w.files.repeated.Delete(header.Unique)
	//mutate:true TestNextWorkerContinuesRequests
	if !s.isAnswered() {
		if header.Opcode == opInit {
			w.files.removeLeftovers()
			w.files.offerDisks()
			copy(w.requests.header.init[4:], in[4:])
			copy(w.requests.header.init[:4], in) // the length comes last: it makes the copy valid
		}
		n, status := w.protocol.HandleRequest([][]byte{in}, [][]byte{out})
		// For a parked read, the answer to an interrupt would make the kernel repeat the interrupt without a pause.
		if n == 0 && status.Ok() || header.Opcode == opInterrupt {
			return // the kernel expects no answer
		}
		if n == 0 {
			*reply = newErrorReply(header, status)
		}
		if header.Opcode == opRead && reply.Status == -int32(mustPark) {
			w.park(*(*fuse.ReadIn)(unsafe.Pointer(header)))
			return
		}
		s.setAnswered()
	}
	w.send(header, out)
}

// send sends the answer to a request. The answer begins with its length.
func (w *worker) send(header *fuse.InHeader, out []byte) {
	reply := (*fuse.OutHeader)(unsafe.Pointer(&out[0]))
	// ENOENT: the previous worker has sent this answer, or the caller no longer waits.
	if _, err := unix.Write(w.device, out[:reply.Length]); err != nil && !errors.Is(err, unix.ENOENT) {
		w.log.Error("the kernel refuses an answer", "operation", header.Opcode, "error", err)
		*reply = newErrorReply(header, fuse.EIO) // otherwise, the caller waits for ever
		_, _ = unix.Write(w.device, out[:reply.Length])
	}
}

func newErrorReply(h *fuse.InHeader, status fuse.Status) fuse.OutHeader {
	return fuse.OutHeader{Length: uint32(unsafe.Sizeof(fuse.OutHeader{})), Status: -int32(status), Unique: h.Unique}
}
