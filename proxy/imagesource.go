package proxy

import (
	"context"
	"time"

	"glimpse/proxy/rawdisk"
	"glimpse/proxy/upstream"
	"glimpse/registry/image"
	"glimpse/registry/meter"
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
	openFile(ctx context.Context, m image.Image) (imageFile, error)
}

// imageFile is the file of an image.
type imageFile struct {
	rawdisk.File
	etag string
	// check returns an error if the data may be wrong. holdBackEnd returns a function like open, which returns the last of
	// size bytes only after this check.
	check       func(ctx context.Context) error
	holdBackEnd func(size int64, open upstream.OpenFunc) upstream.OpenFunc
}

type registryImages struct{ *Server }

func (registryImages) load(r *request) (image.Image, error) {
	//mutate:replace TestImageAccessByVisibilityAndRole "download_image" => "get_image"
	m, err := r.loadImage("download_image")
	//mutate:false TestDeactivatedImageIsReadableOnlyByAdmins
	if err == nil && m.Status == image.Deactivated && !r.isAdmin {
		err = errDeactivated
	}
	r.noteLocations(m)
	return m, err
}

func (registryImages) withdrawn(string) (m image.Image, ok bool) { return m, false }

func (registryImages) outlivesDeletion(context.Context, string, bool) bool { return true }

func (registryImages) forGuests(_ context.Context, m image.Image) image.Image { return m }

func (s registryImages) openFile(ctx context.Context, m image.Image) (imageFile, error) {
	data, err := s.cfg.Operations.Data(ctx, m)
	if err != nil {
		return imageFile{}, err
	}
	f := imageFile{
		Key: data.Object().Key, Size: data.Size, Open: data.Open, ChunkSize: data.ChunkSize(), etag: data.ETag,
		// The cache has checked each chunk.
		check:       func(context.Context) error { return nil },
		holdBackEnd: func(_ int64, open upstream.OpenFunc) upstream.OpenFunc { return open },
	}
	if data.IsHashed() {
		f.Segment = data.Segment
	}
	return f, nil
}

// hostPatience limits the wait for a permission. It is longer than the wait before the outage grace applies.
const hostPatience = 12 * time.Second

// upstreamImages answers for a node in front of another Image service.
type upstreamImages struct{ *upstream.Service }

func (u upstreamImages) load(r *request) (image.Image, error) {
	id, err := r.pathParam("id")
	if err != nil {
		return image.Image{}, err
	}
	if !uuidPattern.MatchString(id) {
		return image.Image{}, imageNotFound(id)
	}
	defer meter.Begin(r.ctx, meter.Database).End()
	// Unlike the clients of a Glance, compute hosts repeat their requests, also on other nodes.
	late := image.Errorf(image.Unavailable, "The Image service behind this node does not answer.")
	ctx, cancel := context.WithTimeoutCause(r.ctx, hostPatience, late)
	defer cancel()
	f, ok, err := u.File(ctx, upstream.Download{ImageID: id, Caller: r.caller, Header: r.headers()})
	if err == nil && !ok {
		err = imageNotFound(id)
	}
	return f.Image, err
}

func (u upstreamImages) withdrawn(id string) (image.Image, bool) { return u.WithdrawnImage(id) }

func (u upstreamImages) outlivesDeletion(ctx context.Context, id string, mayCopy bool) bool {
	if !mayCopy {
		return u.IsCopied(ctx, id)
	}
	return u.HasCopy(ctx, id)
}

func (u upstreamImages) forGuests(ctx context.Context, m image.Image) image.Image {
	return u.ForGuests(ctx, m)
}

func (u upstreamImages) openFile(_ context.Context, m image.Image) (imageFile, error) {
	f := u.FileOf(m)
	return imageFile{rawdisk.File{Key: f.Key(), Size: *m.Size, Open: f.Open, Segment: f.Segment, ChunkSize: f.ChunkSize()}, f.ETag, f.Check, f.HoldBackEnd}, nil
}
