package operations

import (
	"context"

	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/signature"
	"glimpse/registry/image"
)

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
func (s *Uploader) checkFormat(m image.Image, r inspect.Result, size int64) (virtual *int64, err error) {
	if *m.ContainerFormat != "bare" || size == 0 {
		return nil, nil
	}
	if err := r.CheckFormat(*m.DiskFormat); err != nil {
		if s.requireFormatMatch {
			return nil, image.Errorf(image.Unsupported, "Image content does not match disk_format: %w", err)
		}
		s.log.Warn("accepted an image whose content does not match its disk_format", "image", m.ID, "error", err)
		// An x86 kernel has the signature of a partition table, but no valid table.
		//mutate:replace TestContentIsCheckedWhateverFormatIsDeclared r.Format == "gpt" && =>
		if r.Format == "gpt" && (*m.DiskFormat == "aki" || *m.DiskFormat == "ari") {
			return nil, nil
		}
	}
	//mutate:replace TestContentIsCheckedWhateverFormatIsDeclared err != nil => err != nil && *m.DiskFormat != "raw"
	if err := r.CheckSafety(s.ignoredGPTChecks); err != nil {
		return nil, image.Errorf(image.Unsupported, "Image failed safety checks: %w", err)
	}
	if found := r.Format; *m.DiskFormat == "raw" && found != "raw" && found != "gpt" {
		s.log.Warn("accepted an image as raw, but compute hosts may refuse it", "image", m.ID, "content", found)
	}
	return virtualSize(*m.DiskFormat, r, size), nil
}

// newVerifier returns the verifier of a signed image, or nil if the image is not signed.
func (s *Uploader) newVerifier(ctx context.Context, u Upload) (*signature.Verifier, error) {
	p := u.Image.Properties
	if !signature.IsSigned(p) {
		return nil, nil
	}
	if s.certificates == nil {
		return nil, image.Errorf(image.Invalid, "The image is signed, but this service has no source of certificates.")
	}
	v, err := signature.NewVerifier(ctx, p, s.certificates, u.Token)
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
	a.s.log.Info("verified the signature of an image", "image", a.up.ImageID)
	return true, nil
}
