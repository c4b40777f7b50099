package origin

import (
	"context"
	"errors"

	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// ErrFormerFileGone says that the stores no longer have the file from which an image was converted.
var ErrFormerFileGone = image.Errorf(image.Gone, "The image was converted to a raw disk, and its former file is gone. Download the image again.")

// BeforeConversion returns a converted image as it was with its former file, for downloads that have begun with that file.
// The stores keep the file for some time; see registry.ReplacedDataAge.
func (s *Resolver) BeforeConversion(ctx context.Context, m image.Image) (image.Image, error) {
	replaced, err := s.cfg.Registry.ReplacedLocations(ctx, m.ID)
	if err != nil {
		return m, err
	}
	file, format := m.UploadedFile(), "qcow2"
	algo, hash := file.SplitHash()
	m = m.Clone()
	m.SetUploadedFile(image.UploadedFile{})
	m.DiskFormat, m.Size, m.Checksum, m.HashAlgo, m.HashValue, m.Locations = &format, &file.Size, &file.Checksum, &algo, &hash, nil
	var failed error = ErrFormerFileGone
	for _, l := range replaced {
		// A repair or a new name can also have replaced an object with the raw disk.
		r, err := s.ResolveLocation(ctx, m, l)
		if err == nil && r.Object.Size == file.Size {
			m.Locations = append(m.Locations, l)
		} else if err != nil && !isMissing(err) && !errors.Is(err, ErrBadData) {
			failed = UserError(err)
		}
	}
	if len(m.Locations) == 0 {
		return m, failed
	}
	return m, nil
}

// findReplaced resolves an object that the image had when a download began. Any node may have to read it, also one that has
// never seen the former record.
func (s *Resolver) findReplaced(ctx context.Context, m image.Image, o chunk.Object) (r Resolved, ok bool, err error) {
	_, id, err := parseRef(o.Ref)
	if err != nil {
		return r, false, err
	}
	if r, _, ok := s.recall(m.ID, id); ok && r.Object.Key == o.Key {
		return r, true, nil
	}
	replaced, err := s.cfg.Registry.ReplacedLocations(ctx, m.ID)
	m.Size, m.HashValue = &o.Size, nil // the record describes the new object
	for _, l := range replaced {
		if l.ID == id {
			r, err = s.ResolveLocation(ctx, m, l)
			return r, err == nil && (r.Object.Key == o.Key || s.hadKey(m, l, r, o)), err
		}
	}
	return r, false, err
}
