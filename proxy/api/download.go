package api

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/api/byterange"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// download is a request for image data, up to its first byte. This file has the steps in their order.
// A download ends with its handler. Only the responseStream lives longer, and has copies of all that it needs.
type download struct {
	request *request
	image   image.Image

	// findData sets these fields. Links, raw disks and nodes in front of a Glance set them on their own.
	size   int64
	etag   string // with its quotes; "": unknown
	open   func(ctx context.Context, off, n int64) (chunk.Body, error)
	object *chunk.Object // has exactly the bytes of the data; nil: the response is never compressed

	// send sets these fields from the headers of the request.
	coding compression.Coding // "": none
	part   byterange.Range
}

// downloadImage returns the data of an image or a range of it. HEAD returns the same headers. The caller is
// authenticated already. A node in front of another Image service has downloadFromUpstream instead.
func downloadImage(r *request) error {
	d := download{request: r}
	if err := d.authorize(); err != nil {
		return err
	}
	if err := d.findData(); errors.Is(err, origin.ErrNoData) {
		return r.respondNoContent(nil) // as in Glance, but also with a range
	} else if err != nil {
		return err
	}
	return d.send()
}

// authorize reads the record of the image, and checks its visibility, the policy and its status. Each request passes
// these checks, also if the cache has the data.
func (d *download) authorize() (err error) {
	r := d.request
	//mutate:replace TestImageAccessByVisibilityAndRole "download_image" => "get_image"
	d.image, err = r.loadImage("download_image")
	//mutate:false TestDeactivatedImageIsReadableOnlyByAdmins
	if err == nil && d.image.Status == image.Deactivated && !r.caller.isAdmin {
		err = errDeactivated
	}
	r.noteLocations(d.image)
	return err
}

var errDeactivated = image.Errorf(image.Forbidden, "The requested image has been deactivated. Image data download is forbidden.")

// findData selects the location of the data and its key in the cache.
func (d *download) findData() error {
	r := d.request
	prefer, err := d.preferredStores()
	if err != nil {
		return err
	}
	if _, ok := d.wantsFormerFile(); ok {
		if d.image, err = r.server.cfg.Downloader.BeforeConversion(r.ctx, d.image); err != nil {
			return err
		}
	}
	data, err := r.server.cfg.Downloader.Data(r.ctx, d.image, prefer...)
	if err != nil {
		return err
	}
	if data.Size == 0 {
		r.http.Request.Header.Del("Range") // clients and proxies add a range to requests for the whole data, to limit the response
	}
	d.size, d.etag, d.open, d.object = data.Size, data.ETag, data.Download, new(data.Object())
	if data.IsHashed() && r.header("User-Agent") == httpread.OwnAgent {
		d.open = data.Open // Glimpse checks the parts that it has kept, so it may continue also after a wrong hash
	}
	return nil
}

// preferredStores returns the stores from which the caller prefers to download.
func (d *download) preferredStores() ([]string, error) {
	r := d.request
	var list []string
	for id := range strings.SplitSeq(string(r.http.QueryArgs().Peek("prefer")), ",") {
		if id = strings.TrimSpace(id); id != "" {
			list = append(list, id)
		}
	}
	if len(list) == 0 {
		return nil, nil
	}
	if err := image.CheckValues("prefer", len(list)); err != nil {
		return nil, err
	}
	if !r.server.isMultiStore() {
		return nil, image.Errorf(image.Invalid, "This site has only one store, so prefer is not supported.")
	}
	if err := r.caller.authorize("download_from_store", d.image); err != nil {
		return nil, err
	}
	for _, id := range list {
		if r.server.cfg.Stores.ByID(id) == nil {
			if cached, err := r.server.cfg.Caches.CachedImages(r.ctx, d.image.ID); err == nil && len(cached) > 0 {
				return nil, nil // as in Glance: the data comes from no store
			}
			return nil, image.Errorf(image.Invalid, "Store %s is not configured.", truncate(id))
		}
	}
	return list, nil
}

// wantsFormerFile reports whether the client continues a download of the file from which the image was converted.
func (d *download) wantsFormerFile() (size int64, ok bool) {
	named, err := strconv.ParseUint(d.request.header(image.FileSizeHeader), 10, 63)
	size, m := int64(named), &d.image
	if err != nil || size == 0 || size != m.UploadedFile().Size || m.Size == nil || size == *m.Size {
		return 0, false
	}
	d.request.http.Response.Header.Set("Cache-Control", "no-store") // other clients must not get this response
	return size, true
}

// send answers with the data, unless a conditional header, the range or a redirect ends the request earlier.
//
// Files and raw disks pass through here, also in front of a Glance. The blocks for hypervisors (getBlocks) and
// forwarded requests don't.
func (d *download) send() error {
	r, h := d.request, &d.request.http.Response.Header
	h.Set("Accept-Ranges", "bytes")
	if d.etag != "" {
		h.Set("ETag", d.etag)
	}
	d.coding = d.chooseCoding()
	if d.answerConditions() {
		return nil
	}
	part, partial, err := r.requestedRange(d.size, d.etag)
	if err != nil {
		h.Set("Content-Range", fmt.Sprintf("bytes */%d", d.size))
		return err
	}
	d.part = part
	if !r.http.IsHead() && part.N > 0 && d.redirectDownload() {
		h.Del("Accept-Ranges")
		h.Del("ETag")
		return nil
	}
	if sum := d.image.Checksum; sum != nil && *sum != "" {
		h.Set("Content-MD5", *sum) // as in Glance: hexadecimal, and of the whole image even for a range
	}
	if partial {
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", part.Off, part.Off+part.N-1, d.size))
		r.http.Response.SetStatusCode(fasthttp.StatusPartialContent)
	}
	h.SetContentType("application/octet-stream")
	if r.http.IsHead() {
		r.http.Response.SkipBody = true
		h.SetContentLength(int(part.N))
		return nil
	}
	if err := d.openBody(); err != nil {
		for _, name := range []string{"Accept-Ranges", "ETag", "Content-MD5", "Content-Range"} { // they describe the data
			h.Del(name)
		}
		return err
	}
	return nil
}

// answerConditions reports whether it has answered the request with 412 or 304.
func (d *download) answerConditions() bool {
	r, h := d.request, &d.request.http.Response.Header
	switch {
	case failsIfMatch(r.header("If-Match"), d.etag):
		h.Del("ETag")
		writeError(r.http, fasthttp.StatusPreconditionFailed, "The data of the image does not match If-Match.")
	case isNotModified(r.header("If-None-Match"), d.etag):
		h.SetStatusCode(fasthttp.StatusNotModified)
	case d.coding != "" && isNotModified(r.header("If-None-Match"), codedETag(d.etag, d.coding)):
		h.Set("ETag", "W/"+codedETag(d.etag, d.coding))
		h.SetStatusCode(fasthttp.StatusNotModified)
	default:
		return false
	}
	return true
}

// requestedRange returns the range that the request's headers select.
func (r *request) requestedRange(size int64, etag string) (part byterange.Range, partial bool, err error) {
	whole := byterange.Range{N: size}
	if r.hasHeader("Range") && passesIfRange(r.header("If-Range"), etag) {
		part, err = byterange.Parse(r.header("Range"), size)
		return part, true, err
	}
	if r.hasHeader("Content-Range") {
		part, err = byterange.ParseContentRange(r.header("Content-Range"), size)
		return part, true, err
	}
	return whole, false, nil
}

// openBody opens the range in the cache (package cachestore), and makes it the response body. It waits until the
// first byte arrives, so that an error still gets its status. The body sends a chunk only after its check. A single
// node reads missing chunks through origin.Reader. In a cluster, Router.ToZone selects the node to ask.
//
// After the handler has returned, fasthttp sends the header, and responseStream.WriteTo copies the body to the
// connection. So the body has a context of its own.
func (d *download) openBody() error {
	r := d.request
	if !r.wasRedirected() { // the service for direct downloads counts the others
		r.server.opening.Add(1)
		defer r.server.opening.Add(-1)
	}
	r.transfer.Update(r.caller.nameIn)
	ctx, cancel := context.WithCancel(r.traceCtx)
	body, err := d.open(ctx, d.part.Off, d.part.N)
	if err != nil {
		cancel()
		return err
	}
	pacer := clientconn.NewPacer(ctx, r.server.cfg.SendRate)
	if compressed := d.compressBody(ctx, body, pacer); compressed != nil {
		r.respondStream(compressed, -1, pacer, cancel)
		r.responseStream.delivered = &compressed.Passed
	} else {
		r.respondStream(body, d.part.N, pacer, cancel)
	}
	stream := r.responseStream
	stream.transfer, stream.redirected = d.track(), r.wasRedirected()
	stream.download = notifications.Download{
		ImageID: d.image.ID, Owner: d.image.OwnerID(), ProjectID: r.caller.ProjectID, UserID: r.caller.UserID,
	}
	return nil
}
