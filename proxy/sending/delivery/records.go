package delivery

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// RecordBytes is the largest content of a TLS record. Package tls makes one system call for each record.
	RecordBytes = 16 << 10
	// maxBatchBytes is the largest content of a batch. A batch of 64 KiB needs an eighth more CPU time.
	maxBatchBytes = 256 << 10
	// batchBufferBytes has room for the headers of the records, also of the small ones that begin a connection.
	batchBufferBytes = maxBatchBytes + maxBatchBytes/32
)

var batchBuffers = sync.Pool{New: func() any { return new([batchBufferBytes]byte) }}

var errRecordsDropped = errors.New("an earlier write has failed")

// Batch sends many TLS records with one system call. Unlike a write to a tls.Conn, Send can continue after a deadline.
// One goroutine at a time uses a Batch.
type Batch struct {
	secure *tls.Conn
	socket *conn

	buffer           *[batchBufferBytes]byte // nil while the batch is empty
	content, counted int                     // bytes before the encryption: all, and those that Send has returned
	length, sent     int                     // bytes of the records
}

// heldRecords keeps what TLS writes while a Batch has records. A goroutine that reads can write too, for example to
// answer a key update. Its record must not overtake the others.
type heldRecords struct {
	mu      sync.Mutex
	data    []byte // nil: writes go to the socket
	dropped bool   // records are missing, so the client could decrypt no later one
}

// hold reports whether b must stay away from the socket.
func (h *heldRecords) hold(b []byte) (isHeld bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dropped {
		return true, errRecordsDropped
	}
	if h.data != nil {
		h.data = append(h.data, b...)
	}
	return h.data != nil, nil
}

// after returns the bytes that follow the first n. If there are none, later writes go to the socket again.
func (h *heldRecords) after(n int) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n == len(h.data) {
		h.data = nil
		return nil
	}
	return h.data[n:]
}

func (h *heldRecords) set(data []byte, dropped bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.data, h.dropped = data, h.dropped || dropped
}

// NewBatch returns an empty Batch, or nil unless c is TLS on a connection of a Tracker.
func NewBatch(c net.Conn) *Batch {
	secure, isTLS := c.(*tls.Conn)
	socket, isTracked := BelowTLS(c).(*conn)
	if !isTLS || !isTracked || !socket.listener.withTLS {
		return nil
	}
	return &Batch{secure: secure, socket: socket}
}

// IsEmpty reports whether no records wait for Send. b may be nil.
func (b *Batch) IsEmpty() bool { return b == nil || b.buffer == nil }

// Fill encrypts the first bytes of p into an empty batch. It takes only what the send buffer of the socket has room
// for, so that a slow client keeps no buffer. The batch stays empty if that is less than two records. b may be nil.
// The caller must call Send until the batch is empty, or else Drop.
func (b *Batch) Fill(p []byte) error {
	if b == nil {
		return nil
	}
	return b.fillThrough(b.secure, p)
}

// fillThrough is Fill for a writer that passes the bytes on to the connection.
func (b *Batch) fillThrough(w io.Writer, p []byte) error {
	if len(p) <= RecordBytes {
		return nil
	}
	room := 0
	Control(b.socket, func(fd int) { room = sendRoom(fd, int(b.socket.maxUnsent.Load())) })
	if room < 2*RecordBytes {
		return nil
	}
	b.buffer, b.counted, b.sent = batchBuffers.Get().(*[batchBufferBytes]byte), 0, 0
	b.socket.held.set(b.buffer[:0], false)
	var err error
	b.content, err = w.Write(p[:min(len(p), room-room%RecordBytes, maxBatchBytes)])
	b.length = len(b.socket.held.after(0))
	return err
}

// Send writes records until the write deadline. It returns their share of the bytes that Fill has taken.
func (b *Batch) Send() (n int64, err error) {
	records := b.socket.held.after(b.sent)
	for len(records) > 0 && err == nil {
		var k int
		k, err = b.socket.TCPConn.Write(records)
		b.sent += k
		records = b.socket.held.after(b.sent)
	}
	counted := int(int64(b.content) * int64(min(b.sent, b.length)) / int64(b.length))
	n, b.counted = int64(counted-b.counted), counted
	if len(records) == 0 {
		b.release()
	}
	return n, err
}

// Drop gives up the records that wait, if there are any. All later writes to the connection then fail.
func (b *Batch) Drop() {
	if !b.IsEmpty() {
		b.socket.held.set(nil, true)
		b.release()
	}
}

func (b *Batch) release() {
	batchBuffers.Put(b.buffer)
	b.buffer = nil
}

// InBatches returns a writer to w that uses batches if c allows that. w must pass its bytes on to c, and may keep
// only a few KiB. After an error, c is unusable.
func InBatches(c net.Conn, w io.Writer) io.Writer {
	b := NewBatch(c)
	if b == nil {
		return w
	}
	return batchWriter{b, w}
}

type batchWriter struct {
	batch *Batch
	to    io.Writer
}

func (w batchWriter) Write(p []byte) (n int, err error) {
	defer w.batch.Drop()
	for n < len(p) && err == nil {
		var k int
		err = w.batch.fillThrough(w.to, p[n:])
		switch {
		case err != nil:
		case w.batch.IsEmpty(): // the rest is short, or the network is the limit
			k, err = w.to.Write(p[n:min(len(p), n+maxBatchBytes)])
		default:
			var sent int64
			sent, err = w.batch.Send()
			k = int(sent)
		}
		n += k
	}
	return n, err
}

// sendRoom returns the bytes that a socket takes without a wait, or 0 if the kernel does not tell.
func sendRoom(fd, maxUnsent int) int {
	var memory [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(memory))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&memory)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0
	}
	free := int(memory[unix.SK_MEMINFO_SNDBUF]) - int(memory[unix.SK_MEMINFO_WMEM_QUEUED])
	// The kernel counts its own structures too. A packet of 576 bytes, for a client with a tiny window, takes 1,408.
	room := free / 3
	if maxUnsent == noUnsentLimit {
		return room
	}
	unsent, err := unix.IoctlGetInt(fd, unix.SIOCOUTQNSD)
	if err != nil {
		return 0
	}
	return min(room, maxUnsent-unsent-maxUnsent/32) // the headers of the records need room too
}
