package cachestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/meter"
)

// maxResumes is how often a batch opens a new stream after one broke.
const maxResumes = 2

// turnBytes is the data after which a fetch lets other goroutines run while clients wait for their first
// byte. A source that never waits, such as a file in the page cache, would otherwise keep a core for up to
// 10 ms at a time. Without such clients, long turns are better: they need fewer and larger writes.
const turnBytes = 1 << 20

// RetrySource is a source that distinguishes a retry from a first request. On a retry
// other nodes may already wait for this fetch, so the source must not wait for them.
type RetrySource interface {
	// ForRetry returns the source for the next attempt. badNodes are the ids of nodes that
	// sent a wrong chunk: the source asks other nodes first. The result may be a
	// RetrySource, too.
	ForRetry(badNodes []string) chunk.Source
}

func retrySource(source chunk.Source, badNodes []string) chunk.Source {
	if s, ok := source.(RetrySource); ok {
		return s.ForRetry(badNodes)
	}
	return source
}

// sourceReader reads the chunks of a batch from a source. If the stream breaks, it opens
// another one at the same offset.
type sourceReader struct {
	batch         *fetchBatch
	source        chunk.Source // nil: the batch's own
	stream        chunk.Stream
	meter         *meter.Meter // may be nil
	pos, end      int64
	resumed       int            // streams opened after one broke
	digest        fetchDigest    // of the current chunk
	sums          []uint64       // replace digest if the chunk has them; nil: unknown
	summed        chunk.Digest   // the digest that sums prove
	claimedDigest chunk.Digest   // digest of the current chunk according to the source; zero: unknown
	senders       []chunk.Sender // nodes that sent parts of the current chunk
	began         time.Time
	latency       time.Duration // until the first piece
}

// timeOfRequest converts the time so far to chunk.Ahead.Took.
func (r *sourceReader) timeOfRequest() time.Duration {
	chunks := (r.pos - r.batch.fetches[0].offset) / r.batch.level.store.geometry.ChunkSize
	if chunks == 0 || len(r.senders) > 0 || r.batch.byteSource() != sourceOrigin {
		return 0
	}
	return r.latency + (time.Since(r.began)-r.latency)*chunk.AheadChunks/time.Duration(chunks)
}

// senderIDs returns the ids of the nodes that sent parts of the current chunk.
func (r *sourceReader) senderIDs() (ids []string) {
	for _, s := range r.senders {
		ids = append(ids, s.ID)
	}
	return ids
}

func (r *sourceReader) close() {
	if r.stream != nil {
		_ = r.stream.Close() // its remaining bytes are not needed
		r.stream = nil
	}
}

// skipChunk continues with the chunk after f.
func (r *sourceReader) skipChunk(f *chunkFetch) {
	r.close()
	r.pos = f.offset + f.length
}

// readChunk reads a whole chunk into the buffer of f. It calls received after each piece, and
// then adds the piece to the digest while the processor still has it in its cache.
func (r *sourceReader) readChunk(f *chunkFetch, received func(int64)) error {
	r.claimedDigest, r.senders = chunk.Digest{}, nil
	r.digest.reset()
	r.summed, r.sums = r.batch.level.store.knownSums(r.batch.object, f.id.index)
	data := f.entry.data()
	for end := f.offset + f.length; r.pos < end; {
		p, err := r.nextPiece(data[r.pos-f.offset:])
		if err == nil {
			err = r.storePiece(f, p)
		}
		if err != nil {
			return err
		}
		if r.pos += p.Len; r.latency == 0 {
			r.latency = time.Since(r.began)
		}
		received(p.Len)
		if r.sums == nil {
			r.digest.add(data[:r.pos-f.offset])
		}
		passed := r.pos%turnBytes < p.Len // a multiple of turnBytes
		if passed && r.batch.level.store.waitingOpens.Load() > 0 {
			runtime.Gosched()
		}
	}
	return nil
}

// nextPiece returns the next piece, if possible in buf. It resumes a broken stream at most
// maxResumes times.
func (r *sourceReader) nextPiece(buf []byte) (chunk.Piece, error) {
	for {
		p, err := r.readPiece(buf)
		if err == nil || r.resumed >= maxResumes || !canResume(err) || r.batch.ctx.Err() != nil {
			return p, err
		}
		r.resumed++
		r.close()
	}
}

func (r *sourceReader) readPiece(buf []byte) (chunk.Piece, error) {
	defer r.meter.Begin(meter.Store).End()
	if r.stream == nil {
		if r.source == nil {
			r.source = r.batch.chunkSource()
		}
		source := r.source
		r.source = retrySource(source, nil) // for the next stream
		stream, err := source.OpenRange(r.batch.ctx, r.batch.object, r.pos, r.end-r.pos)
		if err != nil {
			return chunk.Piece{}, err
		}
		r.stream = stream
	}
	p, err := chunk.NextInto(r.stream, buf)
	return p, chunk.MaskEOF(err)
}

// canResume reports whether a new stream may succeed after err.
func canResume(err error) bool {
	for _, final := range []error{
		chunk.ErrChanged, chunk.ErrNotFound, chunk.ErrRange, chunk.ErrCorrupt, chunk.ErrUnavailable, chunk.ErrUnresolved,
		io.ErrUnexpectedEOF, context.Canceled, context.DeadlineExceeded, errClosed,
	} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}

// storePiece copies a piece into the buffer of f, unless the source has put it there. It
// accepts only the bytes that follow those that it already has.
func (r *sourceReader) storePiece(f *chunkFetch, p chunk.Piece) error {
	if p.Off != r.pos || p.Len <= 0 || p.Off+p.Len > f.offset+f.length || !p.Zero && p.Len != int64(len(p.Data)) {
		return fmt.Errorf("the source sent %d bytes at offset %d, expected at most %d bytes at %d: %w", p.Len, p.Off, f.offset+f.length-r.pos, r.pos, chunk.ErrUnavailable)
	}
	to := f.entry.data()[p.Off-f.offset:][:p.Len]
	if p.Zero {
		clear(to)
	} else {
		if &to[0] != &p.Data[0] {
			copy(to, p.Data)
		}
		r.claimedDigest = p.Digest
	}
	r.recordSender(p)
	return nil
}

// recordSender records who sent the last piece. Even the home level gets pieces from other nodes that still have them.
func (r *sourceReader) recordSender(p chunk.Piece) {
	s := chunk.SenderOf(r.stream)
	if s.ID == "" {
		r.meter.AddBytes(meter.FromStore, p.Len)
		return
	}
	r.meter.AddBytes(meter.FromPeer, p.Len)
	if !slices.Contains(r.senders, s) {
		r.senders = append(r.senders, s)
	}
}

// expectEOF checks that the stream ends here.
func (r *sourceReader) expectEOF() error {
	p, err := r.stream.Next()
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil:
		return fmt.Errorf("the source sent %d bytes more than requested: %w", p.Len, chunk.ErrUnavailable)
	}
	return err
}
