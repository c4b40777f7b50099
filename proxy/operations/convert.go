package operations

import (
	"cmp"
	"context"

	"glimpse/registry"
	"glimpse/registry/image"
)

// ErrNotConvertible says that the data of an image must stay as it is.
var ErrNotConvertible = image.Errorf(image.Conflict, "The image is not an unsigned qcow2 image with the container_format bare.")

// IsConvertible reports whether Convert accepts an image.
func (s *Service) IsConvertible(m image.Image) bool {
	return mayStoreDisk(m) && m.Status == image.Active
}

// Convert replaces the data of an active qcow2 image by the raw disk in it, in all its stores. It writes all new objects
// first. Then one transaction changes the record. The old objects stay for registry.ReplacedDataAge, so that running
// downloads can end. After an error, the image is unchanged, and the new objects are removed at once or by the reaper.
// progress gets the number of bytes of the disk.
func (s *Service) Convert(ctx context.Context, m image.Image, progress func(int)) (image.Image, error) {
	m, err := s.cfg.Registry.Get(ctx, m.ID) // the caller may have listed the images long ago
	if err != nil {
		return m, err
	}
	if !mayStoreDisk(m) {
		return m, ErrNotConvertible
	}
	if err := registry.CheckCopyable(m); err != nil {
		return m, err
	}
	for _, l := range m.Locations {
		if !s.IsReplaceable(m, l) {
			return m, image.Errorf(image.Conflict, "Another service has written the data of image %s in store %s, or the store takes no images.", m.ID, s.stores.NameOf(l))
		}
	}
	file, hash, err := s.openStored(ctx, m)
	if err != nil {
		return m, err
	}
	c := conversion{Service: s, m: m, file: file, converted: registry.Conversion{DiskFormat: "raw", UploadedHash: cmp.Or(recordedHash(m), hash)}, progress: progress}
	if err = c.write(ctx, m.Locations); err == nil {
		m, err = c.finish(ctx)
	}
	if err != nil {
		for _, a := range c.attempts {
			a.abandon(ctx)
		}
		return m, err
	}
	s.Share(ctx, m)
	return m, nil
}

// recordedHash returns the hash in a record as algorithm:hex, or "". Hosts know the disk of the image by this hash; see etag.
func recordedHash(m image.Image) string {
	switch {
	case m.HashAlgo != nil && m.HashValue != nil && *m.HashValue != "":
		return *m.HashAlgo + ":" + *m.HashValue
	case m.Checksum != nil && *m.Checksum != "":
		return "md5:" + *m.Checksum
	}
	return ""
}

// convertForCopy calls Convert before an image gets a copy in a store that keeps raw disks, because all copies of an image
// have the same data. If the image can't be converted, the store gets the data as it is.
func (s *Service) convertForCopy(ctx context.Context, m image.Image) image.Image {
	converted, err := s.Convert(ctx, m, nil)
	if err != nil {
		s.cfg.Log.WarnContext(ctx, "an image is copied as qcow2, because it can't become a raw disk", "image", m.ID, "error", err)
		return m
	}
	return converted
}

// conversion is a running Convert.
type conversion struct {
	*Service
	m         image.Image
	file      *storedFile
	converted registry.Conversion
	progress  func(int)

	attempts []*attempt
	copies   []registry.ConvertedCopy
}

// write writes the disk to the stores of the locations, one after the other. The leases of earlier copies are renewed
// meanwhile.
func (c *conversion) write(ctx context.Context, left []image.Location) error {
	if len(left) == 0 {
		return nil
	}
	st := c.stores.Of(left[0])
	a := &attempt{
		uploadKind: uploadKind{checked: true}, s: c.Service, st: st, replaces: true, converted: &c.converted,
		u: Upload{Image: c.m, Store: st.ID, Progress: c.progress},
	}
	o, err := a.writeDisk(ctx, c.file, func() (registry.Upload, error) { return c.cfg.Registry.BeginCopy(ctx, c.m.ID, st.ID, c.cfg.NodeID) })
	if err != nil {
		return err
	}
	c.attempts = append(c.attempts, a)
	c.copies = append(c.copies, registry.ConvertedCopy{Upload: a.up, Activation: a.activation(o), Old: left[0]})
	return a.writeLeased(ctx, func(ctx context.Context) error { return c.write(ctx, left[1:]) })
}

// finish changes the record.
func (c *conversion) finish(parent context.Context) (image.Image, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	first := c.attempts[0]
	m, err := first.completeRecord(ctx, func() (image.Image, error) { return c.cfg.Registry.ReplaceData(ctx, c.copies) })
	for _, a := range c.attempts {
		a.unknown = first.unknown
		if err == nil {
			a.keep.Cancel()
		}
	}
	return m, err
}
