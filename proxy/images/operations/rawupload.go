package operations

import (
	"context"
	"errors"
	"io"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// A store with the option store_as: raw keeps the raw disk in a qcow2 file, so that other services can clone it. The
// tables of a qcow2 file can be anywhere in it. So the file goes to the store like any other upload. A second upload writes
// the disk meanwhile. It decodes the chunks that arrive, and reads others from the store when the first upload is complete.
// The transaction that makes the image active with the disk also ends the first upload, so that its object can be deleted.
// If the second upload fails, the image gets the file; see keepfile.go.

// maxConversions is the number of disks that a node decodes at the same time. Others wait. As many more can be decoded while their
// files arrive. Slow clients can keep these places, and the disks of other clients are then decoded later. A project gets one
// place of each kind.
const maxConversions = 2

// clientCheckInterval is the time between two calls of Upload.HasLeft.
const clientCheckInterval = 250 * time.Millisecond

// CheckConvertible returns an error with the reason unless a store may keep the raw disk in an image instead of the image.
func CheckConvertible(m image.Image) error {
	//mutate:replace TestConversionLeavesForeignAndDamagedData *m.ContainerFormat != "bare" => false
	if m.DiskFormat == nil || *m.DiskFormat != "qcow2" || m.ContainerFormat == nil || *m.ContainerFormat != "bare" {
		return ErrNotConvertible
	}
	return m.CheckMayChange()
}

// StoresDisk reports whether an image becomes a raw disk if its data is a qcow2 file. All its stores have the same data. So
// one store with this option is enough.
func (s *Uploader) StoresDisk(m image.Image, stores []string) bool {
	return CheckConvertible(m) == nil && s.maxDiskSize(m, stores) > 0
}

// maxDiskSize returns the size of the largest raw disk that one of the stores wants for an image, or 0.
func (s *Uploader) maxDiskSize(m image.Image, stores []string) (size int64) {
	for _, id := range stores {
		if st := s.stores.ByID(id); st != nil && st.StoreRaw && st.RawRule.Selects(m) {
			size = max(size, st.RawRule.SizeLimit())
		}
	}
	return size
}

// secondUpload writes other data for the image of a running upload, and completes that upload with it.
type secondUpload struct {
	*attempt
	original registry.Upload
}

func (a *attempt) newSecondUpload(c registry.Conversion) secondUpload {
	c.Upload = a.up.Token
	second := &attempt{uploadKind: a.uploadKind, s: a.s, u: a.u, st: a.st, converted: &c}
	second.naming = publicIfFree
	return secondUpload{second, a.up}
}

// register creates the upload. ctx can't interrupt it: an upload with an unknown token would keep the original from its end.
func (u secondUpload) register(parent context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	u.up, err = u.s.registry.BeginConversion(ctx, u.original)
	return err
}

// giveUp reverts the upload, and lets the original one decide about the image again.
func (u secondUpload) giveUp(parent context.Context) {
	if u.up.Token == "" {
		return
	}
	if !u.unknown {
		// After an error, the image is queued again, and the original upload fails.
		_ = registry.OutlastOutage(parent, func() error {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
			defer cancel()
			return u.s.registry.CancelConversion(ctx, u.original.Token, u.up.Token)
		})
	}
	u.abandon(parent)
}

// diskUpload is the second upload, with the raw disk in the file of the first one.
type diskUpload struct {
	secondUpload
	file   *storedFile
	cancel context.CancelCauseFunc // nil before the start
	done   chan struct{}           // closed when o and err are set
	o      stored
	err    error
}

// runWithDisk stores the body and the raw disk in it, and completes the upload with the disk. If that is not possible, it
// completes the upload with the body.
func (a *attempt) runWithDisk(ctx context.Context) (image.Image, error) {
	d := &diskUpload{secondUpload: a.newSecondUpload(registry.Conversion{DiskFormat: "raw"}), file: a.s.newStoredFile(ctx, a.u.Announced)}
	// An upload in parts keeps the memory of a part until the part is complete. The file could then wait for memory that its own
	// disk keeps, for ever.
	if project := a.u.Image.OwnerID(); a.u.Announced >= 0 && a.st.Backend.Caps().PartSize == 0 && a.s.earlyConversions.Take(project) {
		defer a.s.earlyConversions.Release(project)
		a.file, d.file.early = d.file, true
		d.start(ctx)
	}
	o, err := a.storeLeased(ctx)
	if err != nil {
		d.stop(err)
		return image.Image{}, err
	}
	if o.format.Format != "qcow2" {
		d.stop(errNoQcow2)
		return a.finish(ctx, o)
	}
	d.converted.Uploaded = o.describe()
	if d.cancel == nil { // otherwise the size was announced, and is being read
		d.file.size = o.size
	}
	a.s.setUploaded(d.file, a.st, o)
	if d.cancel == nil {
		d.start(ctx)
	}
	_ = a.writeLeased(ctx, func(ctx context.Context) error { d.await(ctx); return nil })
	if err = d.err; err == nil {
		var m image.Image
		if m, err = d.finish(ctx, d.o); err == nil {
			a.keep.Cancel() // the reaper deletes the original data, so that the client does not wait for that
			return m, nil
		}
		d.giveUp(ctx)
	}
	//mutate:true TestDiskThatCanNotBeRawStaysQcow2
	if d.unknown || !isObstacle(ctx, err) {
		return image.Image{}, err
	}
	return a.keepFile(ctx, o, err)
}

var (
	errNoQcow2    = errors.New("the data is no qcow2 file")
	errClientLeft = image.Errorf(image.Timeout, "The client disconnected before the raw disk was complete.")
)

// describe returns what the record of a converted image says about this file.
func (o stored) describe() image.UploadedFile {
	f := image.UploadedFile{Size: o.size, Checksum: o.md5}
	if algo, hash, ok := o.key.Hash(); ok && !o.late {
		f.Hash = algo + ":" + hash
	}
	return f
}

// setUploaded makes a file read the object of an upload.
func (s *Uploader) setUploaded(f *storedFile, st *origin.Store, o stored) *storedFile {
	return f.setStored(
		origin.Resolved{Store: st, Locator: o.at.AsOwn(), Object: chunk.Object{Size: o.size, Validator: o.info.Validator}},
		func(_ context.Context, i int) (chunk.Segment, error) {
			return chunk.ParseChecksummedSegment(o.manifest[i], i, s.geometry.ChunkCount(o.size))
		},
	)
}

// start begins to write the disk. The caller ends it with stop or await. The first upload continues after an error.
func (d *diskUpload) start(parent context.Context) {
	ctx, cancel := context.WithCancelCause(parent)
	d.cancel, d.done = cancel, make(chan struct{})
	go func() {
		defer close(d.done)
		defer cancel(nil)
		d.o, d.err = d.writeDisk(ctx, d.file, d.diskLimit(), func(int64) error { return d.register(ctx) })
		if d.err == nil {
			return
		}
		if cause := context.Cause(ctx); errors.Is(cause, errClientLeft) {
			d.err = cause
		}
		d.giveUp(ctx)
	}()
}

// diskLimit returns the size of the largest raw disk for an upload or an import.
func (a *attempt) diskLimit() int64 {
	return a.s.maxDiskSize(a.u.Image, append([]string{a.st.ID}, a.u.Stores...))
}

// await waits for the end of the upload. It ends the upload if the client leaves.
func (d *diskUpload) await(ctx context.Context) {
	defer pause.Every(ctx, clientCheckInterval, func(context.Context) {
		if d.u.HasLeft != nil && d.u.HasLeft() {
			d.cancel(errClientLeft)
		}
	})()
	<-d.done
}

// stop ends the second upload without a result.
func (d *diskUpload) stop(cause error) {
	d.file.setFailed(cause)
	if d.cancel != nil {
		d.cancel(cause)
		<-d.done
	}
}

// writeDisk stores the raw disk in a qcow2 file, if it has at most limit bytes. begin gets its size, and sets a.up. After an
// error, the caller reverts the attempt.
func (a *attempt) writeDisk(ctx context.Context, file *storedFile, limit int64, begin func(size int64) error) (o stored, err error) {
	if project := a.u.Image.OwnerID(); !file.early {
		if !a.s.conversions.Wait(ctx, project, 0) {
			return o, context.Cause(ctx)
		}
		defer a.s.conversions.Release(project)
	}
	cache := rawdisk.NewCache()
	defer cache.Close()
	disk, err := cache.Open(ctx, "qcow2", file.disk())
	if err == nil {
		err = a.s.checkDiskSize(disk.Size, limit)
	}
	if err == nil {
		err = checkBeginOfDisk(ctx, disk)
	}
	if err == nil {
		err = registry.OutlastOutage(ctx, func() error { return begin(disk.Size) })
	}
	if err != nil {
		return o, err
	}
	body := newDiskBody(ctx, disk, file.size, a.s.geometry.ChunkSize, a.u.Progress)
	defer body.Close()
	a.u.Image = a.u.Image.Clone()
	a.u.Image.DiskFormat = &a.converted.DiskFormat
	a.u.Body, a.u.Announced, a.u.Interrupt, a.source = body, disk.Size, nil, file
	return a.storeLeased(ctx)
}

func (s *Uploader) checkDiskSize(size, limit int64) error {
	switch {
	case size == 0:
		return image.Errorf(image.Unsupported, "The disk in the qcow2 file has no bytes.")
	case size > s.limits.SizeCap:
		return image.Errorf(image.TooLarge, "The disk has %d bytes, which exceeds the size limit of %d bytes.", size, s.limits.SizeCap)
	case size > limit:
		return image.Errorf(image.TooLarge, "The disk has %d bytes. Hashing more than %d bytes (raw_max_size) takes too long.", size, limit)
	}
	return nil
}

// inspectedBytes is the begin of a disk that shows its format. The descriptor of a CD comes last, at 32 KiB.
const inspectedBytes = 64 << 10

// checkBeginOfDisk is checkDisk before the disk is written.
func checkBeginOfDisk(ctx context.Context, disk *rawdisk.Disk) error {
	begin, err := disk.OpenRange(ctx, 0, min(disk.Size, inspectedBytes))
	if err != nil {
		return err
	}
	defer begin.Close()
	inspector := inspect.New()
	if _, err := io.Copy(inspector, begin); err != nil {
		return err
	}
	return checkDisk(inspector.Finish())
}

// checkDisk returns an error if Nova or Cinder would refuse a raw image with this content. They accept the same disk in a qcow2
// file, because they don't inspect it there. They also don't know which checks this node ignores.
func checkDisk(found inspect.Result) error {
	//mutate:false TestDiskThatCanNotBeRawStaysQcow2
	if found.Format != "raw" && found.Format != "gpt" {
		return image.Errorf(image.Unsupported, "The disk has the format %s, which other services refuse in a raw image.", found.Format)
	}
	//mutate:false TestDiskThatCanNotBeRawStaysQcow2
	if err := found.CheckSafety(nil); err != nil {
		return image.Errorf(image.Unsupported, "As a raw image, the disk would fail the safety checks of other services: %s.", err.Error())
	}
	return nil
}
