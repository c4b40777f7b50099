package operations

import (
	"context"
	"io"
	"strconv"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// Downloader finds the data of images, and opens it through the cache.
type Downloader struct {
	// See Config.
	registry Registry
	resolver *origin.Resolver
	cache    Cache
	hashing  *hashing.Service
	geometry chunk.Geometry
}

// Data is the data of an image. It was found in a store, but no read has begun.
type Data struct {
	Size int64
	// ETag is a strong entity tag with its quotes, or "" while no hash is known.
	ETag string

	s       *Downloader
	copies  origin.Copies
	purpose chunk.Purpose
}

// Data finds the data of an image. Stores in prefer come first, in this order, then stores with a
// greater weight. The error is origin.ErrNoData only if the image never got data.
func (s *Downloader) Data(ctx context.Context, m image.Image, prefer ...string) (Data, error) {
	copies, err := s.resolver.FindCopies(ctx, m, prefer...)
	if err != nil {
		return Data{}, err
	}
	return Data{Size: copies.Object.Size, ETag: etag(m), s: s, copies: copies}, nil
}

// BeforeConversion returns a converted image with its former file, or origin.ErrFormerFileGone.
func (s *Downloader) BeforeConversion(ctx context.Context, m image.Image) (image.Image, error) {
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

// Download is Open for a client. The end of unchecked data follows only after its hash; see package holdback.
func (d Data) Download(ctx context.Context, off, n int64) (chunk.Body, error) {
	if n == 0 || off+n != d.Size {
		return d.Open(ctx, off, n)
	}
	gate, err := holdback.NewGate(off, d.Size, d.Rejected)
	if err != nil {
		return nil, err
	}
	if m, _ := d.copies.Record(); off > 0 && d.IsUnchecked() { // a short range must not cause a needless hash
		if now, err := d.s.CurrentData(ctx, m); err == nil && now.IsHashed() && now.Size == d.Size {
			d = now
		}
	}
	b, opened, err := d.open(ctx, off, n)
	//mutate:true proxy/api.TestDamagedImageOfGlanceHasNoEnd
	if err != nil || !opened.IsUnchecked() {
		return b, err
	}
	check := opened.follow()
	return gate.Hold(ctx, b, off, holdback.Check{Allow: check.Allow, Wait: check.Wait})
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
		d.s.hashing.ChunkFetched(d.copies.Object, d.s.geometry.ChunkCount(d.Size)-1)
		b, err := d.s.cache.Open(ctx, d.copies.Object.With(d.purpose), off, n)
		if err == nil && d.copies.IsBoundToLocation() {
			return newFollowingBody(ctx, d.s, d.copies, b, off, n), d, nil
		}
		if err == nil {
			return b, d, nil
		}
		if next, ok := d.copies.FindSuccessor(ctx, err, d.s.registry.Get); ok {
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
