package operations

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// The manifest as clients receive it. All numbers are big-endian:
//
//	8 bytes      "GLIMPSE\x01"; the last byte is the version
//	8            size of the image
//	4            size of a chunk
//	4            number of chunks
//	32 each      BLAKE3-256 digests of the chunks in order; all zero for a chunk of zeros
//	4            CRC-32C of everything before
const (
	manifestMagic = "GLIMPSE\x01"
	manifestHead  = 24
	manifestEnd   = 4
)

// Manifest returns the digests of all chunks in the format above, and its length. The error is NotFound if the image
// is not hashed yet. A damaged digest ends the body early with an error.
func (d Data) Manifest(ctx context.Context) (chunk.Body, int64, error) {
	count := d.s.geometry.ChunkCount(d.Size)
	b := &manifestBody{d: d, ctx: ctx, count: count}
	head := binary.BigEndian.AppendUint64([]byte(manifestMagic), uint64(d.Size))
	head = binary.BigEndian.AppendUint32(head, uint32(d.s.geometry.ChunkSize))
	b.add(binary.BigEndian.AppendUint32(head, uint32(count)))
	if count > 0 {
		if !d.copies.Hashed {
			return nil, 0, errNoManifest
		}
		if err := b.load(); errors.Is(err, chunk.ErrCorrupt) {
			return nil, 0, errNoManifest
		} else if err != nil {
			return nil, 0, err
		}
	}
	return b, manifestHead + int64(count)*int64(len(chunk.Digest{})) + manifestEnd, nil
}

var errNoManifest = image.Errorf(image.NotFound, "The image has no manifest: its chunks have not been hashed yet.")

// manifestBody loads 64 KiB at a time, so its memory does not depend on the size of the image.
type manifestBody struct {
	d     Data
	ctx   context.Context
	count int
	seg   int    // next segment to load
	crc   uint32 // of everything that was added to next
	next  []byte // loaded, but not yet read
	sum   bool   // the checksum was added to next
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (b *manifestBody) add(part []byte) {
	b.crc = crc32.Update(b.crc, castagnoli, part)
	b.next = append(b.next, part...)
}

// IsHashed reports whether the data has a manifest.
func (d Data) IsHashed() bool { return d.copies.Hashed }

// ChunkSize returns the size of the chunks in the manifest.
func (d Data) ChunkSize() int64 { return int64(d.s.geometry.ChunkSize) }

// Segment returns a part of the manifest. All its digests are known.
func (d Data) Segment(ctx context.Context, i int) (chunk.Segment, error) {
	s, err := d.s.resolver.Segment(ctx, d.copies.Object.Key, i, d.s.geometry.ChunkCount(d.Size))
	switch {
	case errors.Is(err, chunk.ErrCorrupt):
		return nil, err
	case err != nil:
		return nil, origin.UserError(err)
	case s == nil || !s.IsComplete():
		return nil, errNoManifest
	}
	return s, nil
}

func (b *manifestBody) load() error {
	s, err := b.d.Segment(b.ctx, b.seg)
	if err == nil {
		b.add(s)
		b.seg++
	}
	return err
}

func (b *manifestBody) Read(p []byte) (int, error) {
	if len(b.next) == 0 {
		switch {
		case b.seg*chunk.SegmentChunks < b.count:
			b.next = b.next[:0]
			if err := b.load(); err != nil {
				return 0, err
			}
		case !b.sum:
			b.next, b.sum = binary.BigEndian.AppendUint32(nil, b.crc), true
		default:
			return 0, io.EOF
		}
	}
	n := copy(p, b.next)
	b.next = b.next[n:]
	return n, nil
}

func (b *manifestBody) WriteTo(w io.Writer) (int64, error) {
	return io.Copy(w, struct{ io.Reader }{b})
}

func (*manifestBody) Close() error { return nil }
