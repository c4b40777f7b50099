package operations

import (
	"context"
	"errors"
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/origin"
	"glimpse/proxy/rawdisk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A store with the option store_as: raw keeps the raw disk in a qcow2 file, so that other services can clone it. The
// tables of a qcow2 file can be anywhere in it. So the file goes to the store like any other upload. A second upload writes
// the disk meanwhile. It decodes the chunks that arrive, and reads others from the store when the first upload is complete.
// The transaction that makes the image active with the disk also ends the first upload, so that its object can be deleted.

// maxConversions is the number of disks that a node decodes at the same time. Others wait. As many more can be decoded while their
// files arrive. Slow clients can keep these places, and the disks of other clients are then decoded later.
const maxConversions = 2

// mayStoreDisk reports whether a store may keep the raw disk in a qcow2 image instead of the image. Signed and encrypted
// images must not change.
func mayStoreDisk(m image.Image) bool {
	for name := range m.Properties {
		//mutate:false TestSignedImageStaysAsItIs
		if image.IsGuard(name) {
			return false
		}
	}
	return m.DiskFormat != nil && *m.DiskFormat == "qcow2" && m.ContainerFormat != nil && *m.ContainerFormat == "bare"
}

// StoresDisk reports whether an image becomes a raw disk if its data is a qcow2 file. All its stores have the same data. So
// one store with this option is enough.
func (s *Service) StoresDisk(m image.Image, stores []string) bool {
	return mayStoreDisk(m) && slices.ContainsFunc(stores, func(id string) bool {
		st := s.stores.ByID(id)
		return st != nil && st.StoreRaw
	})
}

// diskUpload is the second upload, with the raw disk in the file of the first one.
type diskUpload struct {
	*attempt
	file *storedFile
	done chan struct{} // closed when o and err are set; nil before the start
	o    stored
	err  error
}

// runWithDisk stores the body and the raw disk in it, and completes the upload with the disk. If the body is no qcow2 file, it
// completes the upload with the body.
func (a *attempt) runWithDisk(parent context.Context) (image.Image, error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	d := &diskUpload{
		attempt: &attempt{uploadKind: a.uploadKind, s: a.s, u: a.u, st: a.st, converted: &registry.Conversion{Upload: a.up.Token, DiskFormat: "raw"}},
		file:    a.s.newStoredFile(ctx, a.u.Announced),
	}
	d.naming = publicIfFree
	// An upload in parts keeps the memory of a part until the part is complete. The file could then wait for memory that its own
	// disk keeps, for ever.
	//mutate:replace proxy/importing.TestDiskInPartsWaitsForItsFile a.st.Backend.Caps().PartSize == 0 => true
	if a.u.Announced >= 0 && a.st.Backend.Caps().PartSize == 0 && a.s.earlyConversions.TryAcquire(1) {
		defer a.s.earlyConversions.Release(1)
		a.file, d.file.early = d.file, true
		d.start(ctx, a.up, cancel)
	}
	o, err := a.storeLeased(ctx)
	if err != nil || o.format.Format != "qcow2" {
		d.stop(cancel, err)
		if err != nil {
			return image.Image{}, err
		}
		return a.finish(parent, o)
	}
	if algo, hash, ok := o.key.Hash(); ok && !o.late {
		d.converted.UploadedHash = algo + ":" + hash
	}
	if d.done == nil { // otherwise the size was announced, and is being read
		d.file.size = o.size
	}
	d.file.setStored(
		origin.Resolved{Store: a.st, Locator: o.at.AsOwn(), Object: chunk.Object{Size: o.size, Validator: o.info.Validator}},
		func(_ context.Context, i int) (chunk.Segment, error) {
			return chunk.ParseChecksummedSegment(o.manifest[i], i, a.s.cfg.Geometry.ChunkCount(o.size))
		},
	)
	if d.done == nil {
		d.start(ctx, a.up, cancel)
	}
	_ = a.writeLeased(ctx, func(context.Context) error { <-d.done; return nil })
	if d.err != nil {
		return image.Image{}, d.err
	}
	m, err := d.finish(parent, d.o)
	if err != nil {
		d.abandon(parent)
		return m, err
	}
	a.keep.Cancel() // the reaper deletes the original data, so that the client does not wait for that
	return m, nil
}

// start begins to write the disk. An error ends the first upload too, unless the header of the file is invalid. The checks of the
// first upload then explain it.
func (d *diskUpload) start(ctx context.Context, original registry.Upload, cancel context.CancelCauseFunc) {
	d.done = make(chan struct{})
	go func() {
		defer close(d.done)
		d.o, d.err = d.writeDisk(ctx, d.file, func() (registry.Upload, error) { return d.s.cfg.Registry.BeginConversion(ctx, original) })
		if d.err != nil && (d.up.Token != "" || image.KindOf(d.err) == image.TooLarge) {
			cancel(d.err)
		}
	}()
}

// stop ends the second upload without a result.
func (d *diskUpload) stop(cancel context.CancelCauseFunc, cause error) {
	if cause == nil {
		cause = errNoQcow2
	}
	d.file.setFailed(cause)
	cancel(cause)
	if d.done != nil {
		<-d.done
	}
}

var errNoQcow2 = errors.New("the data is no qcow2 file")

// writeDisk stores the raw disk in a qcow2 file. begin creates the upload. After an error, nothing is left to do.
func (a *attempt) writeDisk(ctx context.Context, file *storedFile, begin func() (registry.Upload, error)) (o stored, err error) {
	if !file.early {
		if err := a.s.conversions.Acquire(ctx, 1); err != nil {
			return o, context.Cause(ctx)
		}
		defer a.s.conversions.Release(1)
	}
	cache := rawdisk.NewCache()
	defer cache.Close()
	disk, err := cache.Open(ctx, "qcow2", file.disk())
	if err != nil {
		return o, err
	}
	if disk.Size > a.s.cfg.Limits.SizeCap {
		return o, image.Errorf(image.TooLarge, "The disk in the image has %d bytes, which exceeds the size limit of %d bytes.", disk.Size, a.s.cfg.Limits.SizeCap)
	}
	if err := registry.OutlastOutage(ctx, func() (err error) { a.up, err = begin(); return err }); err != nil {
		return o, err
	}
	body := newDiskBody(ctx, disk, file.size, a.s.cfg.Geometry.ChunkSize, a.u.Progress)
	defer body.Close()
	a.u.Image = a.u.Image.Clone()
	a.u.Image.DiskFormat = &a.converted.DiskFormat
	a.u.Body, a.u.Announced, a.u.Interrupt, a.source = body, disk.Size, nil, file
	if o, err = a.storeLeased(ctx); err != nil {
		a.abandon(ctx)
	}
	return o, err
}

// openStored opens the data of an image in one of its stores. It also returns the hash of the data, as algorithm:hex. The
// data is correct, or reads of it fail.
func (s *Service) openStored(ctx context.Context, m image.Image) (file *storedFile, hash string, err error) {
	t, err := s.origin.Resolve(ctx, m)
	if err != nil {
		return nil, "", origin.UserError(err)
	}
	if !t.Hashed {
		return s.openUnhashed(ctx, m, t)
	}
	return s.newStoredFile(ctx, t.Object.Size).setStored(t, func(ctx context.Context, i int) (chunk.Segment, error) {
		return s.origin.Segment(ctx, t.Object.Key, i, s.cfg.Geometry.ChunkCount(t.Object.Size))
	}), t.ImageHash, nil
}

// openUnhashed reads all data, and compares it with the hash in the record. Later reads are compared with the digests
// of this first one.
func (s *Service) openUnhashed(ctx context.Context, m image.Image, t origin.Resolved) (file *storedFile, hash string, err error) {
	p := s.newProof(m, t)
	if _, err := s.origin.ReadAll(ctx, t, p); err != nil {
		return nil, "", origin.UserError(err)
	}
	v, err := p.conclude(ctx)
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
	return s.newStoredFile(ctx, t.Object.Size).setStored(t, func(_ context.Context, i int) (chunk.Segment, error) { return manifest[i], nil }), hash, nil
}

// checkDisk returns an error if the content of a disk is an image in another format. Such a disk boots nowhere, and a
// hypervisor that detects the format again could open files that the image names.
func checkDisk(found string) error {
	//mutate:true TestUnusableQcow2ImageLeavesNothing
	if slices.Contains([]string{"raw", "gpt", "iso"}, found) {
		return nil
	}
	return image.Errorf(image.Unsupported, "The disk in the qcow2 image contains another image, in the format %s. Upload that image instead.", found)
}
