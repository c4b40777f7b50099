package nbd

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/semaphore"
)

const (
	negotiationTimeout = 30 * time.Second
	maxConnections     = 1024
	// minMemory is the memory that a small read counts for. So a connection runs at most 512 reads at the same time.
	minMemory = 64 << 10

	requestMagic = 0x25609513
	simpleMagic  = 0x67446698

	structuredMagic = 0x668e33ef
	chunkHead       = 20
	chunkDone       = 1 << 0 // flag of the last chunk of a reply
	chunkNone       = 0
	chunkData       = 1
	chunkStatus     = 5
	chunkError      = 1<<15 + 1

	flagDF  = 1 << 2 // of a read: send the data in one piece
	flagOne = 1 << 3 // of a request for the holes: describe only the first extent

	stateHole = 1 << 0
	stateZero = 1 << 1
	// maxExtents limits the answer to a request for the holes.
	maxExtents = 1024

	cmdRead        = 0
	cmdWrite       = 1
	cmdDisconnect  = 2
	cmdTrim        = 4
	cmdWriteZeroes = 6
	cmdBlockStatus = 7

	// Errors have the numbers of Linux.
	errPerm    = 1
	errIO      = 5
	errInvalid = 22
)

// Disk is the content of an export. Its size does not change.
type Disk interface {
	Size() int64
	// ReadAt fills p. It may wait until ctx ends, and then returns an error.
	ReadAt(ctx context.Context, p []byte, off int64) (int, error)
	// FindExtent reports whether the byte at an offset is in a hole, and returns the end of this hole or of the data.
	// Another hole can follow.
	FindExtent(ctx context.Context, off int64) (end int64, isHole bool)
}

// Export is a disk that clients can open by its name or without a name.
type Export struct {
	Name string
	Disk Disk
	Log  *slog.Logger
}

// Serve accepts connections until ctx ends. It closes the listener, and waits until all connections have ended.
func (e Export) Serve(ctx context.Context, ln net.Listener) error {
	ln = netutil.LimitListener(ln, maxConnections)
	// The loop must check the context that closes the listener: that of the caller may end earlier.
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(ctx, func() { ln.Close() })
	defer stop()
	defer ln.Close()
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for {
		conn, err := ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		all.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			err := e.serveConn(ctx, conn)
			if err != nil && ctx.Err() == nil && !errors.Is(err, errClientEnded) && !errors.Is(err, io.EOF) {
				e.Log.Warn("connection of an NBD client ended", "error", err)
			}
		})
	}
}

func (e Export) serveConn(ctx context.Context, conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(negotiationTimeout)); err != nil {
		return err
	}
	selected, err := e.negotiate(conn)
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil { // a guest may be idle for days
		return err
	}
	return newTransmission(e, conn, selected).run(ctx)
}

// transmission answers the requests of a connection after the negotiation.
type transmission struct {
	disk   Disk
	log    *slog.Logger
	conn   io.ReadWriter
	memory *semaphore.Weighted // bytes for the data of replies
	features

	sending sync.Mutex // held while a reply is written
}

func newTransmission(e Export, conn io.ReadWriter, selected features) *transmission {
	return &transmission{disk: e.Disk, log: e.Log, conn: conn, memory: semaphore.NewWeighted(maxBlock), features: selected}
}

type request struct {
	Magic       uint32
	Flags, Type uint16
	Cookie      uint64
	Offset      uint64
	Length      uint32
}

// run reads requests until the client disconnects. Replies have any order.
func (t *transmission) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	in := bufio.NewReader(t.conn)
	for {
		var q request
		if err := binary.Read(in, binary.BigEndian, &q); err != nil {
			return err
		}
		if q.Magic != requestMagic {
			return errors.New("invalid request")
		}
		code := uint32(errInvalid)
		switch q.Type {
		case cmdDisconnect: // the client has sent all requests, and may still wait for replies
			running.Wait()
			return nil
		case cmdBlockStatus:
			size := uint64(t.disk.Size())
			if !t.allocation || q.Flags&^flagOne != 0 || q.Length == 0 || q.Offset > size || uint64(q.Length) > size-q.Offset {
				break
			}
			if err := t.memory.Acquire(ctx, minMemory); err != nil {
				return err
			}
			running.Go(func() {
				defer t.memory.Release(minMemory)
				_ = t.reply(t.describe(ctx, q)) // after an error, run can't read the next request either
			})
			continue
		case cmdRead:
			size, allowed := uint64(t.disk.Size()), uint16(0)
			if t.structured {
				allowed = flagDF
			}
			if q.Flags&^allowed != 0 || q.Length > maxBlock || q.Offset > size || uint64(q.Length) > size-q.Offset {
				break
			}
			need := max(int64(q.Length), minMemory)
			if err := t.memory.Acquire(ctx, need); err != nil {
				return err
			}
			running.Go(func() {
				defer t.memory.Release(need)
				t.read(ctx, q)
			})
			continue
		case cmdWrite:
			if q.Length > maxBlock {
				return fmt.Errorf("a write request has %d bytes", q.Length)
			}
			if _, err := io.CopyN(io.Discard, in, int64(q.Length)); err != nil {
				return err
			}
			code = errPerm
		case cmdTrim, cmdWriteZeroes:
			code = errPerm
		}
		if err := t.reply(t.makeError(q, code)); err != nil {
			return err
		}
	}
}

const replyHead = 16

func makeReply(q request, code uint32, n int) []byte {
	b := make([]byte, replyHead+n)
	binary.BigEndian.PutUint32(b, simpleMagic)
	binary.BigEndian.PutUint32(b[4:], code)
	binary.BigEndian.PutUint64(b[8:], q.Cookie)
	return b
}

func (t *transmission) makeError(q request, code uint32) []byte {
	if !t.structured {
		return makeReply(q, code, 0)
	}
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(makeChunk(q, chunkError, 6), code), 0)
}

// makeChunk returns the header of a structured reply that has only one chunk, with n bytes.
func makeChunk(q request, kind uint16, n int) []byte {
	b := make([]byte, 0, chunkHead+n)
	b = binary.BigEndian.AppendUint32(b, structuredMagic)
	b = binary.BigEndian.AppendUint16(b, chunkDone)
	b = binary.BigEndian.AppendUint16(b, kind)
	b = binary.BigEndian.AppendUint64(b, q.Cookie)
	return binary.BigEndian.AppendUint32(b, uint32(n))
}

// describe answers a request for the holes in a range. The answer can end before the range.
func (t *transmission) describe(ctx context.Context, q request) []byte {
	limit := maxExtents
	if q.Flags&flagOne != 0 {
		limit = 1
	}
	var list []byte
	off, end := int64(q.Offset), int64(q.Offset)+int64(q.Length)
	for ; off < end && limit > 0; limit-- {
		next, isHole := t.disk.FindExtent(ctx, off)
		next = min(next, end)
		flags := uint32(0)
		if isHole {
			flags = stateHole | stateZero
		}
		list = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(list, uint32(next-off)), flags)
		off = next
	}
	return append(binary.BigEndian.AppendUint32(makeChunk(q, chunkStatus, 4+len(list)), allocationID), list...)
}

// newReadReply returns a reply, and the part of it for the data.
func (t *transmission) newReadReply(q request) (b, data []byte) {
	n := int(q.Length)
	switch {
	case !t.structured:
		b = makeReply(q, 0, n)
	case n == 0:
		b = makeChunk(q, chunkNone, 0)
	default:
		b = binary.BigEndian.AppendUint64(makeChunk(q, chunkData, 8+n), q.Offset)
		b = b[:len(b)+n]
	}
	return b, b[len(b)-n:]
}

// read answers a read request. If ctx ends, it sends no reply: the client repeats the request to the next process.
func (t *transmission) read(ctx context.Context, q request) {
	b, data := t.newReadReply(q)
	if _, err := t.disk.ReadAt(ctx, data, int64(q.Offset)); err != nil {
		if ctx.Err() != nil {
			return
		}
		t.log.Error("can't read the disk", "offset", q.Offset, "length", q.Length, "error", err)
		b = t.makeError(q, errIO)
	}
	_ = t.reply(b) // after an error, run can't read the next request either
}

func (t *transmission) reply(b []byte) error {
	t.sending.Lock()
	defer t.sending.Unlock()
	_, err := t.conn.Write(b)
	return err
}
