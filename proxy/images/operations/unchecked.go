package operations

import (
	"context"
	"math"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// Another service leaves a hash of the whole file, but no digests of chunks. Until a node has compared that hash, the
// cache can't tell wrong data from correct data.

// IsUnchecked reports whether the data waits for its first comparison with the hash in its record.
func (d Data) IsUnchecked() bool { return hashing.IsUnchecked(d.copies) }

// CurrentData is Data, but notices at once that another node has hashed the image.
func (s *Downloader) CurrentData(ctx context.Context, m image.Image) (Data, error) {
	d, err := s.Data(ctx, m)
	if err != nil || !d.IsUnchecked() {
		return d, err
	}
	s.resolver.Doubt(d.copies.LocationID)
	return s.Data(ctx, m)
}

// Rejected returns the last time at which a node has found wrong data of the image, or the zero time.
func (d Data) Rejected() time.Time { return d.s.hashing.Rejected(origin.ImageID(d.copies.Object)) }

// HoldBackEnd is Download for size bytes that open makes of data from BindToCopy.
func (d Data) HoldBackEnd(size int64, open holdback.OpenFunc) holdback.OpenFunc {
	return func(ctx context.Context, off, n int64) (chunk.Body, error) {
		if n == 0 || off+n != size {
			return open(ctx, off, n)
		}
		gate, err := holdback.NewGate(off, size, d.Rejected)
		if err != nil {
			return nil, err
		}
		if !d.IsUnchecked() {
			return open(ctx, off, n)
		}
		check := d.follow()
		b, err := open(ctx, off, n)
		if err != nil {
			return nil, err
		}
		// A disk has another order than its file, so the hash runs beside the download.
		start := func(ctx context.Context, _ int64) (int64, error) {
			_ = check.Finish(ctx, 0) // Wait reports the result
			return math.MaxInt64, nil
		}
		return gate.Hold(ctx, b, off, holdback.Check{Allow: start, Wait: check.Wait})
	}
}

// BindToCopy chooses the one location that all reads of unchecked data use, because a hash proves no other one.
func (d Data) BindToCopy(ctx context.Context) (Data, error) {
	if m, _ := d.copies.Record(); !d.IsUnchecked() || len(m.Locations) == 1 {
		return d, nil
	}
	b, opened, err := d.open(ctx, 0, 1)
	if err != nil {
		return d, err
	}
	opened.copies = opened.copies.Alone()
	return opened, b.Close()
}

// AwaitHash compares unchecked data with its record; see hashing.Check.Finish. Without patience, it never blocks.
func (d Data) AwaitHash(ctx context.Context, patience time.Duration) (err error) {
	if patience > 0 {
		d, err = d.BindToCopy(ctx)
	}
	if err != nil || !d.IsUnchecked() {
		return err
	}
	return d.follow().Finish(ctx, patience)
}

func (d Data) follow() hashing.Check {
	m, _ := d.copies.Record()
	d.copies, d.purpose = d.copies.Alone(), chunk.BackgroundPurpose(m.Properties)
	return d.s.hashing.Follow(d.copies, d.Open)
}
