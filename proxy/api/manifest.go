package api

import (
	"context"
	"errors"

	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

const manifestMediaType = "application/vnd.glimpse.manifest"

// imageHashHeader contains the hash that Glimpse has computed over the data of the manifest.
const imageHashHeader = "X-Glimpse-Image-Hash"

// getManifest returns the digests of an image's chunks. It needs the same permission as a download.
func getManifest(r *request) error {
	//mutate:replace TestManifestListsChunkDigests r.loadForDownload() => r.loadImage("get_image")
	m, err := r.loadForDownload()
	if err != nil {
		return err
	}
	d, err := r.server.cfg.Downloader.Data(r.ctx, m)
	if errors.Is(err, origin.ErrNoData) {
		return image.Errorf(image.NotFound, "The image has no data.")
	}
	if err != nil {
		return err
	}
	// fasthttp sends the body after the handler has returned, so the body has a context of its own.
	ctx, cancel := context.WithCancel(r.server.ctx)
	b, n, err := d.Manifest(ctx)
	if err != nil {
		cancel()
		return err
	}
	r.http.Response.Header.SetContentType(manifestMediaType)
	if hash := d.ImageHash(); hash != "" {
		r.http.Response.Header.Set(imageHashHeader, hash)
	}
	r.respondStream(b, n, nil, cancel)
	return nil
}
