package chunk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Errors of sources, streams and bodies. Callers test them with errors.Is.
var (
	// ErrChanged: the origin no longer has the bytes that the key stands for.
	ErrChanged = errors.New("the origin object has changed")
	// ErrNotFound: the origin has no such object.
	ErrNotFound = errors.New("object not found")
	// ErrCorrupt: a chunk has a wrong digest, and no correct copy was found.
	ErrCorrupt = errors.New("chunk failed verification")
	// ErrCorrected: some bytes that the stream has already returned are wrong, and the source
	// now has the correct chunk. The reader requests the chunk again, unless it has passed on
	// the wrong bytes; to such a reader the error is an ErrCorrupt.
	ErrCorrected = fmt.Errorf("%w, and was then fetched again", ErrCorrupt)
	// ErrUnavailable: the source can't provide the bytes now. A retry may succeed.
	ErrUnavailable = errors.New("the data is not available now")
	// ErrUnresolved: this node can't find out where the origin of the object is.
	ErrUnresolved = errors.New("this node does not know the origin of the object")
	// ErrNotResident: the request was for cached chunks only, and the chunk is not cached.
	ErrNotResident = errors.New("not resident")
	// ErrRange: the requested range is outside the object.
	ErrRange = errors.New("range outside the object")
)

// Digest is the BLAKE3-256 digest of a chunk. Two values have a special meaning: the zero
// Digest stands for a chunk of zeros, and UnknownDigest for a chunk without a known digest.
type Digest [32]byte

// UnknownDigest has only 0xff bytes.
var UnknownDigest = Digest(bytes.Repeat([]byte{0xff}, len(Digest{})))

// IsKnown reports whether d is not UnknownDigest.
func (d Digest) IsKnown() bool { return d != UnknownDigest }

// Object describes the data that a Source provides.
type Object struct {
	Key       Key
	Size      int64  // bytes; -1: unknown
	Validator string // identifies the origin's version: ETag, version id, or mtime and size; "" if it has none
	Ref       string // image id and location row id. Another node finds the origin with it; it is no secret
	// MemoryOnly keeps the object off the cache disk. It is set if the origin is a directory
	// of this node, so that a second copy on disk has no benefit.
	MemoryOnly bool
	// InOwnFolder is set with MemoryOnly if the origin is a directory on a disk of this node, without limits.
	InOwnFolder bool
	// OriginZone is the zone whose nodes can read the origin; "": all nodes that are not edge
	// nodes. Like MemoryOnly, it comes from the store configuration of the local node.
	OriginZone string
	// OriginNode is the only node that can read the origin, because it is a directory of that
	// node; "": all nodes of OriginZone. It comes from the registry.
	OriginNode string
	// OriginStore names the store of the origin. Each store gets only a share of the buffers and connections, so that a silent
	// one blocks no other. "": the node has only one. It comes from the configuration of the local node.
	OriginStore string
	// FormerKey is the key that the object had before its hash was known; "" if it had none.
	// Other nodes may still have chunks under that key.
	FormerKey Key
	// Purpose belongs to one read, not to the data.
	Purpose Purpose
}

// ImageID returns the id of the image in Ref, or "".
func (o Object) ImageID() string {
	id, _, ok := strings.Cut(o.Ref, "/")
	if !ok {
		return ""
	}
	return id
}

// Piece is a run of bytes within one chunk.
type Piece struct {
	Index  int    // of the chunk
	Off    int64  // of the first byte in the object
	Zero   bool   // all Len bytes are zero, and Data is nil
	Len    int64  // bytes
	Digest Digest // of the whole chunk; zero if not known yet
	Data   []byte // valid until the next call of Next or Close
}

// Stream returns the pieces of a range in order. Next returns io.EOF only after all requested
// bytes, and another error if the stream ends early. Only one goroutine at a time may call
// Next. Any goroutine may call Close, more than once; Close ends a waiting Next.
type Stream interface {
	Next() (Piece, error)
	Close() error
}

// DirectStream is a Stream that can write its data directly into the memory of the caller.
type DirectStream interface {
	Stream
	// NextInto is Next with memory for the data. If the stream uses it, Data begins at the
	// first byte of buf. The stream may change all of buf, also if it returns an error or
	// puts the data elsewhere. It does not use buf after the call.
	NextInto(buf []byte) (Piece, error)
}

// MaskEOF prevents that an unexpected io.EOF looks like the successful end of the data.
func MaskEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// NextInto returns the next piece of a stream. If the stream is a DirectStream, the data may
// be in buf.
func NextInto(s Stream, buf []byte) (Piece, error) {
	if d, ok := s.(DirectStream); ok && len(buf) > 0 {
		return d.NextInto(buf)
	}
	return s.Next()
}

// Sender is a node that sent a piece. The ID is empty for this node and for an origin.
type Sender struct{ ID, Name string }

// SenderReporter is a Stream that knows the sender of the last piece.
type SenderReporter interface{ LastSender() Sender }

// SenderOf returns the sender of the last piece of a stream, if the stream knows it.
func SenderOf(s Stream) Sender {
	if r, ok := s.(SenderReporter); ok {
		return r.LastSender()
	}
	return Sender{}
}

// Source provides the data of objects: a cache level, other nodes or an origin. OpenRange
// requests n bytes from off; n is -1 for all bytes from off. ctx bounds the life of the
// stream, not only the call. The caller closes the stream.
type Source interface {
	OpenRange(ctx context.Context, o Object, off, n int64) (Stream, error)
}

// Body is a range of an object for a client. WriteTo sends all of it, and is the fast way;
// Read is for small amounts. After an error the response must be cut, not ended normally:
// the client would take it for complete. One goroutine at a time reads. Any goroutine may
// call Close, which ends a waiting call.
type Body interface {
	io.Reader
	io.WriterTo
	io.Closer
}

// Buffer is memory for one chunk, from the fixed number of buffers of the node.
type Buffer interface {
	Bytes() []byte // as long as a full chunk
	Release()      // returns the buffer; the caller must not use its bytes afterwards
}

// Writer adds the chunks of an upload to the cache. They are readable after Publish. Only one
// goroutine at a time may use it.
type Writer interface {
	// AcquireBuffers waits for n buffers of the upload quota, and returns all at once.
	// Requests are served in order.
	AcquireBuffers(ctx context.Context, n int) ([]Buffer, error)
	// AddChunk gives the cache a buffer with n bytes of a chunk. The caller must not use or
	// release the buffer afterwards. AddChunk never waits for the disk, and may discard the
	// chunk: a slow cache must not slow down an upload. zero marks a chunk of zeros.
	AddChunk(index int, b Buffer, n int, d Digest, zero bool)
	// Publish makes the chunks readable under the key of o. The caller calls it once, after
	// the registry has stored the image as active.
	Publish(o Object)
	// Cancel removes the chunks. It has no effect after Publish.
	Cancel()
}

// SharingWriter is a Writer that shares buffers and disk space with others.
type SharingWriter interface {
	Writer
	// SetStore limits the upload to the share of its store, so that a silent store blocks no other. It precedes all other calls.
	SetStore(id string)
	// SetPurpose tells a full disk what the upload is. It precedes AddChunk.
	SetPurpose(p Purpose)
}

// IsZero reports whether all bytes of b are zero.
func IsZero(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	// If b equals itself shifted by one byte, all bytes are equal. The comparison runs at the
	// speed of memory.
	return b[0] == 0 && bytes.Equal(b[:len(b)-1], b[1:])
}
