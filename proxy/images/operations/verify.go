package operations

import (
	"context"
	"errors"
	"io"
	"strings"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/signature"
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
func (s *Service) Verify(ctx context.Context, m image.Image, l image.Location, progress func(bytes int)) (Verdict, error) {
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
	s          *Service
	t          origin.Resolved
	algo, want string // from the record; "" if there is no hash that can be computed
}

func (s *Service) newProof(m image.Image, t origin.Resolved) *verifier {
	p := &verifier{s: s, t: t}
	switch {
	case m.HashAlgo != nil && m.HashValue != nil && hashing.NewHash(*m.HashAlgo) != nil:
		p.algo, p.want = *m.HashAlgo, *m.HashValue
	case m.Checksum != nil && *m.Checksum != "":
		p.algo, p.want = "md5", *m.Checksum
	}
	p.Digests = hashing.NewDigests(s.cfg.HashLimit, s.cfg.Geometry, s.cfg.Geometry.ChunkCount(t.Object.Size), p.algo)
	return p
}

// conclude returns the result. The error comes from the registry.
func (p *verifier) conclude(ctx context.Context) (Verdict, error) {
	p.Finish()
	v := Verdict{Bytes: p.Size(), HashDiffers: p.algo != "" && !strings.EqualFold(p.want, p.Sum(p.algo))}
	known := 0
	if p.t.Hashed {
		count := p.s.cfg.Geometry.ChunkCount(p.t.Object.Size)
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
	v.Unproven = p.algo == "" && known < p.s.cfg.Geometry.ChunkCount(p.t.Object.Size)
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

// virtualSize returns the size of the disk inside, or nil if it is unknown. Only the
// declared format counts: another one may be a header made up to claim any size.
func virtualSize(declared string, r inspect.Result, size int64) *int64 {
	v := r.VirtualSize
	switch {
	case r.Ambiguous:
		return nil
	case declared == "raw":
		v = size
	case r.Format != declared:
		return nil
	}
	if v <= 0 {
		return nil
	}
	return &v
}

// checkFormat compares the content with the declared disk_format, runs the safety checks of the detected format, and
// returns the virtual size. As in Glance, only the container bare is inspected. The image has both formats.
func (s *Service) checkFormat(m image.Image, r inspect.Result, size int64) (virtual *int64, err error) {
	if *m.ContainerFormat != "bare" || size == 0 {
		return nil, nil
	}
	if err := r.CheckFormat(*m.DiskFormat); err != nil {
		if s.cfg.RequireFormatMatch {
			return nil, image.Errorf(image.Unsupported, "Image content does not match disk_format: %w", err)
		}
		s.cfg.Log.Warn("accepted an image whose content does not match its disk_format", "image", m.ID, "error", err)
		// An x86 kernel has the signature of a partition table, but no valid table.
		//mutate:replace TestContentIsCheckedWhateverFormatIsDeclared r.Format == "gpt" && =>
		if r.Format == "gpt" && (*m.DiskFormat == "aki" || *m.DiskFormat == "ari") {
			return nil, nil
		}
	}
	//mutate:replace TestContentIsCheckedWhateverFormatIsDeclared err != nil => err != nil && *m.DiskFormat != "raw"
	if err := r.CheckSafety(s.cfg.IgnoredGPTChecks); err != nil {
		return nil, image.Errorf(image.Unsupported, "Image failed safety checks: %w", err)
	}
	if found := r.Format; *m.DiskFormat == "raw" && found != "raw" && found != "gpt" {
		s.cfg.Log.Warn("accepted an image as raw, but compute hosts may refuse it", "image", m.ID, "content", found)
	}
	return virtualSize(*m.DiskFormat, r, size), nil
}

// newVerifier returns the verifier of a signed image, or nil if the image is not signed.
func (s *Service) newVerifier(ctx context.Context, u Upload) (*signature.Verifier, error) {
	p := u.Image.Properties
	if !signature.IsSigned(p) {
		return nil, nil
	}
	if s.cfg.Certificates == nil {
		return nil, image.Errorf(image.Invalid, "The image is signed, but this service has no source of certificates.")
	}
	v, err := signature.NewVerifier(ctx, p, s.cfg.Certificates, u.Token)
	if err != nil {
		return nil, image.Errorf(image.Invalid, "The signature of the image can't be verified: %w.", err)
	}
	return v, nil
}

// checkSignature returns an error if the image's signature is wrong. verified is false if there is none.
func (a *attempt) checkSignature() (verified bool, err error) {
	if a.signed == nil {
		return false, nil
	}
	if err := a.signed.Verify(); err != nil {
		return false, image.Errorf(image.Invalid, "The signature of the image is wrong: %w.", err)
	}
	a.s.cfg.Log.Info("verified the signature of an image", "image", a.up.ImageID)
	return true, nil
}
