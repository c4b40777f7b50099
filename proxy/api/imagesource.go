package api

import (
	"context"
	"time"

	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

// imageSource has the images that hypervisors read: those of the database, or of another Image service.
type imageSource interface {
	// load returns the image of the path if the caller may download its data.
	load(r *request) (image.Image, error)
	// withdrawn returns an image that load has refused a moment ago, and that a compute host still reads.
	withdrawn(id string) (image.Image, bool)
	// outlivesDeletion reports whether the data of an image can stay when the image is deleted. With mayCopy, a node
	// begins the copy that is missing for it.
	outlivesDeletion(ctx context.Context, id string, mayCopy bool) bool
	// forGuests returns an image with the same disk as m, from which the guests of compute hosts get their data soonest.
	forGuests(ctx context.Context, m image.Image) image.Image
	// openFile returns the file of an image. With isForDownload, all its reads belong to the check of imageFile.download.
	openFile(ctx context.Context, m image.Image, isForDownload bool) (imageFile, error)
}

// imageFile is the file of an image.
type imageFile struct {
	rawdisk.File
	etag     string
	rejected time.Time // when a node has last found wrong data of the image
	// download returns the function that opens a range of the disk in this file for a client.
	download func(d *rawdisk.Disk) holdback.OpenFunc
	// check returns an error if blocks may be wrong. It is nil if the cache checks each chunk.
	check func(ctx context.Context) error
	// awaitHash is nil unless the file waits for its first comparison with its hash; see operations.Data.AwaitHash.
	awaitHash func(ctx context.Context, patience time.Duration) error
}

type registryImages struct{ *Server }

func (registryImages) load(r *request) (image.Image, error) {
	d := download{request: r}
	err := d.authorize()
	return d.image, err
}

func (registryImages) withdrawn(string) (m image.Image, ok bool) { return m, false }

func (registryImages) outlivesDeletion(context.Context, string, bool) bool { return true }

func (registryImages) forGuests(_ context.Context, m image.Image) image.Image { return m }

func (s registryImages) openFile(ctx context.Context, m image.Image, isForDownload bool) (imageFile, error) {
	data, err := s.cfg.Downloader.CurrentData(ctx, m)
	if err == nil && isForDownload {
		data, err = data.BindToCopy(ctx)
	}
	if err != nil {
		return imageFile{}, err
	}
	f := imageFile{
		File: rawdisk.File{Key: data.Object().Key, Size: data.Size, Open: data.Open, ChunkSize: data.ChunkSize()},
		etag: data.ETag, rejected: data.Rejected(),
		download: func(d *rawdisk.Disk) holdback.OpenFunc {
			if d.IsDecoded() {
				return data.HoldBackEnd(d.Size, d.OpenRange)
			}
			return data.Download
		},
	}
	if data.IsUnchecked() {
		f.awaitHash = data.AwaitHash
	}
	if data.IsHashed() {
		f.Segment = data.Segment
	}
	return f, nil
}

// hostPatience limits the wait for a permission. It is longer than the wait before the outage grace applies.
const hostPatience = 12 * time.Second

// upstreamImages answers for a node in front of another Image service.
type upstreamImages struct {
	downloads *upstream.Downloads
	disks     *upstream.Disks
}

func (u upstreamImages) load(r *request) (image.Image, error) {
	id, err := r.pathParam("id")
	if err != nil {
		return image.Image{}, err
	}
	if !image.IsID(id) {
		return image.Image{}, imageNotFound(id)
	}
	defer meter.Begin(r.ctx, meter.Database).End()
	// Unlike the clients of a Glance, compute hosts repeat their requests, also on other nodes.
	late := image.Errorf(image.Unavailable, "The Image service behind this node does not answer.")
	ctx, cancel := context.WithTimeoutCause(r.ctx, hostPatience, late)
	defer cancel()
	f, ok, err := u.downloads.File(ctx, upstream.Download{ImageID: id, Caller: r.caller.Identity, Header: r.headers()})
	if err == nil && !ok {
		err = imageNotFound(id)
	}
	r.imageName = f.Image.Name
	return f.Image, err
}

func (u upstreamImages) withdrawn(id string) (image.Image, bool) { return u.disks.WithdrawnImage(id) }

func (u upstreamImages) outlivesDeletion(ctx context.Context, id string, mayCopy bool) bool {
	if !mayCopy {
		return u.disks.IsCopied(ctx, id)
	}
	return u.disks.HasCopy(ctx, id)
}

func (u upstreamImages) forGuests(ctx context.Context, m image.Image) image.Image {
	return u.disks.ForGuests(ctx, m)
}

func (u upstreamImages) openFile(_ context.Context, m image.Image, _ bool) (imageFile, error) {
	f := u.downloads.FileOf(m)
	return imageFile{
		File: rawdisk.File{Key: f.Key(), Size: *m.Size, Open: f.Open, Segment: f.Segment, ChunkSize: f.ChunkSize()},
		etag: f.ETag, rejected: f.Rejected(), check: f.Check,
		download: func(d *rawdisk.Disk) holdback.OpenFunc {
			if d.IsDecoded() {
				return f.HoldBackEnd(d.Size, d.OpenRange)
			}
			return f.Open
		},
	}, nil
}
