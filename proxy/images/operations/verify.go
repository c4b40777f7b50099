package operations

import (
	"context"
	"errors"
	"io"
	"strings"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Verdict is the result of reading the complete data of an image from one location.
type Verdict struct {
	Missing     bool  // the store does not have the data
	Changed     bool  // the store has other data than the registry knows, for example a shorter file
	Bad         []int // chunks with a wrong digest
	HashDiffers bool  // the data does not match the hash in the record
	Unproven    bool  // there is neither a digest nor a hash to compare with
	Restored    bool  // the data is correct, but the registry still has it marked as damaged
	Bytes       int64 // bytes read
}

// Good reports whether the data is complete and correct.
func (v Verdict) Good() bool { return !v.Missing && !v.Changed && len(v.Bad) == 0 && !v.HashDiffers }

// Verify reads an image from one of its locations and compares it with its digests. These reads count as audits.
// progress is called after each step; nil: nothing. An error means unreadable data, not wrong data.
func (s *Copier) Verify(
	ctx context.Context, m image.Image, l image.Location, progress func(bytes int),
) (Verdict, error) {
	t, err := s.resolver.ResolveUncached(ctx, m, l)
	known := errors.Is(err, origin.ErrBadData)
	if known { // it may have been restored since
		var a origin.Audited
		a, err = s.resolver.ResolveForAudit(ctx, m, l)
		t = a.Resolved
	}
	if errors.Is(err, backends.ErrNotFound) {
		return Verdict{Missing: true}, nil
	}
	if err != nil {
		return Verdict{}, err
	}
	p := s.newProof(m, t)
	n, err := s.reader.ReadAll(ctx, t, io.MultiWriter(p, progressWriter(progress)))
	switch {
	case errors.Is(err, backends.ErrNotFound):
		return Verdict{Missing: true, Bytes: n}, nil
	case errors.Is(err, backends.ErrChanged):
		return Verdict{Changed: true, Bytes: n}, nil
	case known && errors.Is(err, io.ErrUnexpectedEOF): // it has another size
		return Verdict{HashDiffers: true, Bytes: n}, nil
	case err != nil: // the hash of incomplete data is useless
		return Verdict{Bytes: n}, err
	}
	v, err := p.conclude(ctx)
	v.Restored = known && v.Good() && !v.Unproven
	return v, err
}

// progressWriter is a writer that only counts bytes.
type progressWriter func(int)

func (f progressWriter) Write(b []byte) (int, error) {
	if f != nil {
		f(len(b))
	}
	return len(b), nil
}

// verifier compares data, which is written in order, with its manifest and with the hash in its record.
type verifier struct {
	*hashing.Digests
	s          *Copier
	t          origin.Resolved
	algo, want string // from the record; "" if there is no hash that can be computed
}

func (s *Copier) newProof(m image.Image, t origin.Resolved) *verifier {
	p := &verifier{s: s, t: t}
	switch {
	case m.HashAlgo != nil && m.HashValue != nil && hashing.NewHash(*m.HashAlgo) != nil:
		p.algo, p.want = *m.HashAlgo, *m.HashValue
	case m.Checksum != nil && *m.Checksum != "":
		p.algo, p.want = "md5", *m.Checksum
	}
	p.Digests = hashing.NewDigests(s.hashLimit, s.geometry, s.geometry.ChunkCount(t.Object.Size), p.algo)
	return p
}

// conclude returns the result. The error comes from the registry.
func (p *verifier) conclude(ctx context.Context) (Verdict, error) {
	p.Finish()
	v := Verdict{Bytes: p.Size(), HashDiffers: p.algo != "" && !strings.EqualFold(p.want, p.Sum(p.algo))}
	known := 0
	if p.t.Hashed {
		count := p.s.geometry.ChunkCount(p.t.Object.Size)
		for seg, got := range p.Manifest() {
			want, err := p.s.resolver.Segment(ctx, p.t.Object.Key, seg, count)
			if err != nil && !errors.Is(err, chunk.ErrCorrupt) { // without the manifest, the hash decides
				return v, err
			}
			k, bad := differences(got, want)
			known += k
			for _, i := range bad {
				v.Bad = append(v.Bad, seg*chunk.SegmentChunks+i)
			}
		}
	}
	v.Unproven = p.algo == "" && known < p.s.geometry.ChunkCount(p.t.Object.Size)
	return v, nil
}

// differences compares two segments of a manifest, where both contain a digest.
func differences(got, want chunk.Segment) (known int, bad []int) {
	for i := range min(got.ChunkCount(), want.ChunkCount()) {
		g, _, ok := got.Digest(i)
		w, _, ok2 := want.Digest(i)
		if !ok || !ok2 {
			continue
		}
		known++
		if g != w {
			bad = append(bad, i)
		}
	}
	return known, bad
}

// OpenVerified reads an image from its store. The body ends with an error if the data is damaged.
func (s *Copier) OpenVerified(ctx context.Context, m image.Image) (body io.ReadCloser, size int64, err error) {
	t, err := s.resolver.Resolve(ctx, m)
	if err != nil {
		return nil, 0, origin.UserError(err)
	}
	return pause.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		p := s.newProof(m, t)
		_, err := s.reader.Transfer(ctx, t, io.MultiWriter(p, w))
		if err == nil {
			var v Verdict
			if v, err = p.conclude(ctx); err == nil && !v.Good() {
				err = origin.ErrBadData
			}
		}
		if err != nil {
			return origin.UserError(err)
		}
		return nil
	}), t.Object.Size, nil
}
