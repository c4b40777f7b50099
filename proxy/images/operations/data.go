package operations

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"strconv"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// Data is the data of an image. It was found in a store, but no read has begun.
type Data struct {
	Size int64
	// ETag is a strong entity tag with its quotes, or "" while no hash is known.
	ETag string

	s       *Service
	copies  origin.Copies
	purpose chunk.Purpose
}

// Data finds the data of an image. Stores in prefer come first, in this order, then stores with a
// greater weight. The error is origin.ErrNoData only if the image never got data.
func (s *Service) Data(ctx context.Context, m image.Image, prefer ...string) (Data, error) {
	copies, err := s.resolver.FindCopies(ctx, m, prefer...)
	if err != nil {
		return Data{}, err
	}
	return Data{Size: copies.Object.Size, ETag: etag(m), s: s, copies: copies}, nil
}

// BeforeConversion returns a converted image with its former file, or origin.ErrFormerFileGone.
func (s *Service) BeforeConversion(ctx context.Context, m image.Image) (image.Image, error) {
	return s.resolver.BeforeConversion(ctx, m)
}

// Object returns the data as the cache knows it. It is the zero value for an empty image.
func (d Data) Object() chunk.Object { return d.copies.Object }

// ImageHash returns the hash that Glimpse has computed over the data, as algorithm:hex, or "".
func (d Data) ImageHash() string { return d.copies.ImageHash }

// etag returns the hash in the record, or else the checksum. While it stays the same, the data does too.
func etag(m image.Image) string {
	switch {
	case m.HashValue != nil && *m.HashValue != "":
		return strconv.Quote(*m.HashValue)
	case m.Checksum != nil && *m.Checksum != "":
		return strconv.Quote(*m.Checksum)
	}
	return ""
}

// Open reads n bytes from off, through the cache. If a location can't be opened, Open tries the next one. Clients get
// their data from Download instead.
func (d Data) Open(ctx context.Context, off, n int64) (chunk.Body, error) {
	b, _, err := d.open(ctx, off, n)
	return b, err
}

// open also returns the data at the location that it has opened.
func (d Data) open(ctx context.Context, off, n int64) (chunk.Body, Data, error) {
	if off < 0 || n < 0 || off+n > d.Size {
		return nil, d, origin.UserError(chunk.ErrRange)
	}
	if n == 0 {
		return emptyBody{}, d, nil
	}
	for {
		// After a restart, the image may be in the disk cache. Then no chunk is fetched, and only this call has it
		// hashed.
		d.s.cfg.Hashing.ChunkFetched(d.copies.Object, d.s.cfg.Geometry.ChunkCount(d.Size)-1)
		b, err := d.s.cfg.Cache.Open(ctx, d.copies.Object.With(d.purpose), off, n)
		if err == nil && d.copies.IsBoundToLocation() {
			return newFollowingBody(ctx, d.s, d.copies, b, off, n), d, nil
		}
		if err == nil {
			return b, d, nil
		}
		if next, ok := d.copies.FindSuccessor(ctx, err, d.s.cfg.Registry.Get); ok {
			d.copies = next
		} else if err := d.copies.Next(ctx, err); err != nil {
			return nil, d, err
		}
	}
}

type emptyBody struct{}

func (emptyBody) Read([]byte) (int, error)         { return 0, io.EOF }
func (emptyBody) WriteTo(io.Writer) (int64, error) { return 0, nil }
func (emptyBody) Close() error                     { return nil }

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
	count := d.s.cfg.Geometry.ChunkCount(d.Size)
	b := &manifestBody{d: d, ctx: ctx, count: count}
	head := binary.BigEndian.AppendUint64([]byte(manifestMagic), uint64(d.Size))
	head = binary.BigEndian.AppendUint32(head, uint32(d.s.cfg.Geometry.ChunkSize))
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
func (d Data) ChunkSize() int64 { return int64(d.s.cfg.Geometry.ChunkSize) }

// Segment returns a part of the manifest. All its digests are known.
func (d Data) Segment(ctx context.Context, i int) (chunk.Segment, error) {
	s, err := d.s.resolver.Segment(ctx, d.copies.Object.Key, i, d.s.cfg.Geometry.ChunkCount(d.Size))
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
