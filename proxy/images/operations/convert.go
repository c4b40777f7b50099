package operations

import (
	"context"
	"io"
	"math"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// ErrNotConvertible says that the formats of an image allow no conversion.
var ErrNotConvertible = image.Errorf(image.Conflict, "The image is not a qcow2 image with the container_format bare.")

// Convert replaces the data of an active qcow2 image by the raw disk in it, in all its stores. It writes all new objects
// first. Then one transaction changes the record. The old objects stay for registry.ReplacedDataAge, so that running
// downloads can end. After an error, the image is unchanged, and the new objects are removed at once or by the reaper.
// progress gets the number of bytes of the disk.
func (s *Copier) Convert(ctx context.Context, m image.Image, progress func(int)) (image.Image, error) {
	c := conversion{s: s, u: Upload{Image: m, Progress: progress}, limit: math.MaxInt64}
	return c.run(ctx, nil)
}

// CopyAsDisk is Convert for an image that gets copies in further stores, of which one keeps raw disks. All copies of an image have
// the same data. So one transaction adds all of them, converts the others, and calls o.Change. After an error, the image is
// unchanged, and the caller can copy the qcow2 file.
func (s *Copier) CopyAsDisk(ctx context.Context, u Upload, stores []string, o CopyOptions) error {
	u.Progress = o.Progress
	c := conversion{s: s, u: u, limit: s.uploader.maxDiskSize(u.Image, stores), change: o.Change}
	_, err := c.run(ctx, stores)
	return err
}

// conversion is a running Convert or CopyAsDisk.
type conversion struct {
	s      *Copier
	u      Upload
	limit  int64                    // of the size of the disk
	change func(*image.Image) error // may be nil

	targets   []diskTarget
	file      *storedFile
	converted registry.Conversion
	attempts  []*attempt
	copies    []registry.ConvertedCopy
}

// diskTarget is a store that gets the raw disk.
type diskTarget struct {
	store *origin.Store
	old   image.Location // zero: the store has no copy yet
}

func (c *conversion) run(ctx context.Context, newStores []string) (image.Image, error) {
	m, err := c.s.registry.Get(ctx, c.u.Image.ID) // the caller may have listed the images long ago
	if err != nil {
		return m, err
	}
	c.u.Image = m
	if err := c.findTargets(newStores); err != nil {
		return m, err
	}
	var hash string
	if c.file, hash, err = c.s.openStored(ctx, m); err != nil {
		return m, err
	}
	c.converted = registry.Conversion{DiskFormat: "raw", Uploaded: describeFile(m, c.file.size, hash)}
	if err = c.write(ctx, c.targets); err == nil {
		m, err = c.finish(ctx)
	}
	if err != nil {
		for _, a := range c.attempts {
			a.abandon(ctx)
		}
		return m, err
	}
	c.s.locations.Share(ctx, m)
	for _, t := range c.targets {
		if t.old.ID != 0 {
			c.s.WarnAboutName(ctx, m.ID, t.store.ID)
		}
	}
	return m, nil
}

// findTargets checks the image, and lists its stores and the new ones.
func (c *conversion) findTargets(newStores []string) error {
	m := c.u.Image
	if err := CheckConvertible(m); err != nil {
		return err
	}
	if err := registry.CheckCopyable(m); err != nil {
		return err
	}
	for _, l := range m.Locations {
		//mutate:false TestConversionLeavesForeignAndDamagedData
		if !c.s.stores.IsReplaceable(m, l) {
			return image.Errorf(image.Conflict, "Another service has written the data in store %s, or the store takes no images.", c.s.stores.NameOf(l))
		}
		c.targets = append(c.targets, diskTarget{c.s.stores.Of(l), l})
	}
	for _, id := range newStores {
		st, err := c.s.findCopyTarget(m, id)
		if err != nil {
			return err
		}
		c.targets = append(c.targets, diskTarget{store: st})
	}
	if limit := c.s.limits.Locations; len(newStores) > 0 && limit >= 0 && len(c.targets) > limit {
		return image.Errorf(image.TooLarge, "An image may have at most %d locations.", limit)
	}
	return nil
}

// describeFile returns what the record will say about the file of an image. Hosts and other nodes know the disk by the hashes
// that the record has now; see etag. So the computed hash only fills a gap.
func describeFile(m image.Image, size int64, computed string) image.UploadedFile {
	f := image.UploadedFile{Size: size, Hash: computed}
	if m.Checksum != nil {
		f.Checksum = *m.Checksum
	}
	if m.HashAlgo != nil && m.HashValue != nil && *m.HashValue != "" {
		f.Hash = *m.HashAlgo + ":" + *m.HashValue
	} else if algo, _ := f.SplitHash(); algo == "md5" {
		f.Hash = ""
	}
	return f
}

// write writes the disk to the targets, one after the other. The leases of earlier copies are renewed meanwhile.
func (c *conversion) write(ctx context.Context, left []diskTarget) error {
	if len(left) == 0 {
		return nil
	}
	t := left[0]
	a := &attempt{checked: true, s: c.s.uploader, u: c.u, st: t.store, replaces: true, converted: &c.converted}
	if t.old.ID == 0 {
		a.naming = publicIfFree
	}
	o, err := a.writeDisk(ctx, c.file, c.limit, func(size int64) error { return c.begin(ctx, a, size) })
	if err != nil {
		return err
	}
	c.copies = append(c.copies, registry.ConvertedCopy{Upload: a.up, Activation: a.activation(o), Old: t.old})
	return a.writeLeased(ctx, func(ctx context.Context) error { return c.write(ctx, left[1:]) })
}

// begin creates the upload of an attempt. The first one reserves the storage for all, before any store gets data.
func (c *conversion) begin(ctx context.Context, a *attempt, size int64) error {
	m := c.u.Image
	if a.up.Token == "" {
		up, err := c.s.registry.BeginCopy(ctx, m.ID, a.st.ID, c.s.nodeID)
		if err != nil {
			return err
		}
		a.up, c.attempts = up, append(c.attempts, a)
	}
	growth := int64(len(c.targets))*size - int64(len(m.Locations))*c.file.size
	//mutate:true TestCopyReservesBeforeItConverts
	if len(c.attempts) > 1 || growth <= 0 {
		return nil
	}
	return c.s.quotas.ReserveAll(ctx, a.up.Token, m.OwnerID(), growth)
}

// finish changes the record.
func (c *conversion) finish(parent context.Context) (image.Image, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	first := c.attempts[0]
	c.copies[0].Change = c.change
	m, err := first.completeRecord(ctx, func() (image.Image, error) { return c.s.registry.ReplaceData(ctx, c.copies) })
	for _, a := range c.attempts {
		a.unknown = first.unknown
		if err == nil {
			a.keep.Cancel()
		}
	}
	return m, err
}

// ImportDisk is Import for the raw disk in the qcow2 file that the image has already, or else for that file. u needs no Body.
func (s *Copier) ImportDisk(
	ctx context.Context, u Upload, fn func(*image.Image, registry.Activation) error,
) (image.Image, error) {
	st, err := s.uploader.uploadStore(u)
	if err != nil {
		return image.Image{}, err
	}
	file, hash, err := s.openStored(ctx, u.Image)
	if err != nil {
		return image.Image{}, err
	}
	kind := s.uploader.importKind(fn)
	converted := registry.Conversion{DiskFormat: "raw", Uploaded: describeFile(u.Image, file.size, hash)}
	a := &attempt{uploadKind: kind, s: s.uploader, u: u, st: st, converted: &converted}
	o, err := a.writeDisk(ctx, file, a.diskLimit(), func(int64) (err error) {
		a.up, err = a.begin(ctx, u.Image.ID, st.ID, s.nodeID)
		return err
	})
	if err == nil {
		var m image.Image
		if m, err = a.finish(ctx, o); err == nil {
			return m, nil
		}
	}
	if a.up.Token != "" {
		a.abandon(ctx)
	}
	if a.unknown || !isObstacle(ctx, err) {
		return image.Image{}, err
	}
	kind.obstacle = s.uploader.explainObstacle(ctx, u.Image.ID, err)
	body, size, err := s.OpenVerified(ctx, u.Image)
	if err != nil {
		return image.Image{}, err
	}
	defer body.Close()
	u.Body, u.Announced = body, size
	return s.uploader.runAttempt(ctx, u, kind)
}

// openStored opens the data of an image in one of its stores. It also returns the hash of the data, as algorithm:hex. The
// data is correct, or reads of it fail.
func (s *Copier) openStored(ctx context.Context, m image.Image) (file *storedFile, hash string, err error) {
	t, err := s.resolver.Resolve(ctx, m)
	if err != nil {
		return nil, "", origin.UserError(err)
	}
	file = s.uploader.newStoredFile(ctx, t.Object.Size)
	if s.copyThroughCache && m.Status == image.Active {
		file.source = s.readCached
	}
	if !t.Hashed {
		return s.openUnhashed(ctx, m, t, file)
	}
	return file.setStored(t, func(ctx context.Context, i int) (chunk.Segment, error) {
		return s.resolver.Segment(ctx, t.Object.Key, i, s.geometry.ChunkCount(t.Object.Size))
	}), t.ImageHash, nil
}

// openUnhashed reads all data, and compares it with the hash in the record. Later reads are compared with the digests
// of this first one.
func (s *Copier) openUnhashed(
	ctx context.Context, m image.Image, t origin.Resolved, file *storedFile,
) (_ *storedFile, hash string, err error) {
	p := s.newProof(m, t)
	if _, err := file.source(ctx, t, 0, t.Object.Size, p); err != nil {
		return nil, "", origin.UserError(err)
	}
	v, err := p.conclude(ctx)
	//mutate:false TestConversionLeavesForeignAndDamagedData
	if err == nil && !v.Good() {
		err = image.Wrap(image.Unavailable, origin.ErrBadData, "The image's data is damaged.")
	}
	if err != nil {
		return nil, "", err
	}
	if p.algo != "" {
		hash = p.algo + ":" + p.want
	}
	manifest := p.Manifest()
	return file.setStored(t, func(_ context.Context, i int) (chunk.Segment, error) { return manifest[i], nil }), hash, nil
}

// readCached is the rangeReader for Config.CopyThroughCache.
func (s *Copier) readCached(ctx context.Context, at origin.Resolved, off, n int64, w io.Writer) (int64, error) {
	body, err := s.cache.Open(ctx, at.Object.With(chunk.ForLater), off, n)
	if err != nil {
		return 0, markInterruption(err)
	}
	defer body.Close()
	sent, err := body.WriteTo(w)
	return sent, markInterruption(err)
}
