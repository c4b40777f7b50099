package api

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// downloadImage returns the data of an image or a range of it. HEAD returns the same
// headers. A node in front of another Image service has downloadFromUpstream instead.
//
// The steps are:
//   - loadForDownload checks the caller's permission,
//   - Downloader.Data selects the location and the cache key,
//   - requestedRange parses the Range header,
//   - streamRange opens the range in the cache (package cachestore). For parts that are not
//     in the cache, cluster/routing.Router selects the node to ask: see its method ToZone.
func downloadImage(r *request) error {
	m, err := r.loadForDownload()
	if err != nil {
		return err
	}
	prefer, err := r.preferredStores(m)
	if err != nil {
		return err
	}
	if _, ok := r.wantsFormerFile(m); ok {
		if m, err = r.server.cfg.Downloader.BeforeConversion(r.ctx, m); err != nil {
			return err
		}
	}
	d, err := r.server.cfg.Downloader.Data(r.ctx, m, prefer...)
	if errors.Is(err, origin.ErrNoData) {
		return r.respondNoContent(nil) // as in Glance, but also with a range
	}
	if err != nil {
		return err
	}
	if d.Size == 0 {
		r.http.Request.Header.Del("Range") // clients and proxies add a range to requests for the whole data, to limit the response
	}
	r.allowCompression(d.Object())
	open := d.Download
	if d.IsHashed() && r.header("User-Agent") == httpread.OwnAgent {
		open = d.Open // Glimpse checks the parts that it has kept, so it may continue also after a wrong hash
	}
	return r.sendData(m, content{d.Size, d.ETag, open})
}

// wantsFormerFile reports whether the client continues a download of the file from which the image was converted.
func (r *request) wantsFormerFile(m image.Image) (size int64, ok bool) {
	size, ok = parseDigits(r.header(image.FileSizeHeader))
	if !ok || size == 0 || size != m.UploadedFile().Size || m.Size == nil || size == *m.Size {
		return 0, false
	}
	r.http.Response.Header.Set("Cache-Control", "no-store") // other clients must not get this response
	return size, true
}

// content is image data that can be sent.
type content struct {
	Size int64
	ETag string // with its quotes; "": unknown
	Open func(ctx context.Context, off, n int64) (chunk.Body, error)
}

// loadForDownload returns the image of the path if the caller may download its data.
func (r *request) loadForDownload() (image.Image, error) {
	return r.server.images.load(r)
}

var errDeactivated = image.Errorf(image.Forbidden, "The requested image has been deactivated. Image data download is forbidden.")

// sendData checks the conditional headers and the range, and starts the response body.
func (r *request) sendData(m image.Image, d content) error {
	h := &r.http.Response.Header
	h.Set("Accept-Ranges", "bytes")
	if d.ETag != "" {
		h.Set("ETag", d.ETag)
	}
	coding := r.chooseCoding(d)
	switch {
	case failsIfMatch(r.header("If-Match"), d.ETag):
		h.Del("ETag")
		writeError(r.http, fasthttp.StatusPreconditionFailed, "The data of the image does not match If-Match.")
		return nil
	case isNotModified(r.header("If-None-Match"), d.ETag):
		r.http.Response.SetStatusCode(fasthttp.StatusNotModified)
		return nil
	case coding != "" && isNotModified(r.header("If-None-Match"), codedETag(d.ETag, coding)):
		h.Set("ETag", "W/"+codedETag(d.ETag, coding))
		r.http.Response.SetStatusCode(fasthttp.StatusNotModified)
		return nil
	}
	part, partial, err := r.requestedRange(d)
	if err != nil {
		h.Set("Content-Range", fmt.Sprintf("bytes */%d", d.Size))
		return err
	}
	if !r.http.IsHead() && part.n > 0 && r.redirectDownload(m) {
		h.Del("Accept-Ranges")
		h.Del("ETag")
		return nil
	}
	if m.Checksum != nil && *m.Checksum != "" {
		h.Set("Content-MD5", *m.Checksum) // as in Glance: hexadecimal, and of the whole image even for a range
	}
	if partial {
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", part.off, part.off+part.n-1, d.Size))
		r.http.Response.SetStatusCode(fasthttp.StatusPartialContent)
	}
	h.SetContentType("application/octet-stream")
	if r.http.IsHead() {
		r.http.Response.SkipBody = true
		h.SetContentLength(int(part.n))
		return nil
	}
	if err := r.streamRange(m, d, part, coding); err != nil {
		for _, name := range []string{"Accept-Ranges", "ETag", "Content-MD5", "Content-Range"} { // they describe the data
			h.Del(name)
		}
		return err
	}
	return nil
}

// requestedRange returns the range that the request's headers select.
func (r *request) requestedRange(d content) (part byteRange, partial bool, err error) {
	whole := byteRange{0, d.Size}
	if r.hasHeader("Range") && passesIfRange(r.header("If-Range"), d.ETag) {
		part, err = parseRange(r.header("Range"), d.Size)
		return part, true, err
	}
	if r.hasHeader("Content-Range") {
		part, err = parseContentRange(r.header("Content-Range"), d.Size)
		return part, true, err
	}
	return whole, false, nil
}

// hasHeader reports whether the request has a header, even an empty one.
func (r *request) hasHeader(name string) bool { return r.http.Request.Header.Peek(name) != nil }

// streamRange opens the range in the cache and makes it the response body. fasthttp sends
// the body after the handler has returned, so the body has a context of its own.
//
// Files and raw disks pass through here, also in front of a Glance. The blocks for hypervisors (getBlocks) and forwarded
// requests don't.
func (r *request) streamRange(m image.Image, d content, part byteRange, coding compression.Coding) error {
	if !r.wasRedirected() { // the service for direct downloads counts the others
		r.server.opening.Add(1)
		defer r.server.opening.Add(-1)
	}
	r.transfer.Update(r.nameCaller)
	ctx, cancel := context.WithCancel(r.traceCtx)
	b, err := d.Open(ctx, part.off, part.n)
	if err != nil {
		cancel()
		return err
	}
	pacer := clientconn.NewPacer(ctx, r.server.cfg.SendRate)
	if compressed := r.compressBody(ctx, m, d, part, coding, b, pacer); compressed != nil {
		r.respondStream(compressed, -1, pacer, cancel)
		r.responseStream.delivered = &compressed.Passed
	} else {
		r.respondStream(b, part.n, pacer, cancel)
	}
	stream := r.responseStream
	stream.transfer = r.trackDownload(m, part.n, part.n != d.Size)
	stream.redirected = r.wasRedirected()
	stream.download = notifications.Download{
		ImageID: m.ID, Owner: m.OwnerID(), ProjectID: r.caller.ProjectID, UserID: r.caller.UserID,
	}
	return nil
}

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

// byteRange is a range of n bytes from the offset off.
type byteRange struct{ off, n int64 }

var errInvalidRange = image.Errorf(image.BadRange, "The range is not satisfiable.")

// parseRange parses a Range header. As in Glance, a malformed range is not satisfiable, and several are an error.
func parseRange(h string, size int64) (byteRange, error) {
	unit, spec, ok := strings.Cut(h, "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || size == 0 {
		return byteRange{}, errInvalidRange
	}
	if strings.Contains(spec, ",") {
		return byteRange{}, image.Errorf(image.Invalid, "Requests with multiple ranges are not supported.")
	}
	first, last, ok := strings.Cut(spec, "-")
	first, last = strings.TrimSpace(first), strings.TrimSpace(last)
	if !ok {
		return byteRange{}, errInvalidRange
	}
	if first == "" {
		n, ok := parseDigits(last)
		if !ok {
			return byteRange{}, errInvalidRange
		}
		if n == 0 || n > size { // as in Glance
			n = size
		}
		return byteRange{size - n, n}, nil
	}
	a, ok := parseDigits(first)
	if !ok || a >= size {
		return byteRange{}, errInvalidRange
	}
	if last == "" {
		return byteRange{a, size - a}, nil
	}
	b, ok := parseDigits(last)
	if !ok || b < a {
		return byteRange{}, errInvalidRange
	}
	return byteRange{a, min(b, size-1) - a + 1}, nil
}

// parseContentRange parses a request's Content-Range, such as "bytes 0-4/*", which Glance accepts in place of Range.
func parseContentRange(h string, size int64) (byteRange, error) {
	spec, ok := strings.CutPrefix(h, "bytes ")
	if !ok {
		return byteRange{}, errInvalidRange
	}
	limits, total, ok := strings.Cut(spec, "/")
	_, last, _ := strings.Cut(limits, "-")
	if n, isNumber := parseDigits(total); !ok || total != "*" && (!isNumber || n == 0) {
		return byteRange{}, errInvalidRange
	} else if b, _ := parseDigits(last); isNumber && b >= n { // Glance does not compare n with the size
		return byteRange{}, errInvalidRange
	}
	if strings.HasPrefix(limits, "-") || strings.HasSuffix(limits, "-") {
		return byteRange{}, errInvalidRange
	}
	return parseRange("bytes="+limits, size)
}

// parseDigits parses a number without a sign.
func parseDigits(s string) (int64, bool) {
	n, err := strconv.ParseUint(s, 10, 63)
	return int64(n), err == nil
}

// isNotModified reports whether If-None-Match has the current ETag. RFC 9110 requires the weak comparison here.
func isNotModified(ifNoneMatch, etag string) bool {
	return ifNoneMatch != "" && etag != "" && containsETag(ifNoneMatch, etag, true)
}

// failsIfMatch reports whether If-Match has only other ETags, in a strong comparison. Without a hash, "*" matches.
func failsIfMatch(ifMatch, etag string) bool {
	return ifMatch != "" && strings.TrimSpace(ifMatch) != "*" && (etag == "" || !containsETag(ifMatch, etag, false))
}

// passesIfRange reports whether If-Range allows a partial response: the header is absent or
// equal to the current ETag. A date never matches, because images have no Last-Modified.
func passesIfRange(ifRange, etag string) bool {
	return ifRange == "" || etag != "" && strings.TrimSpace(ifRange) == etag
}

func containsETag(header, etag string, weak bool) bool {
	for t := range strings.SplitSeq(header, ",") {
		t = strings.TrimSpace(t)
		if t == "*" || t == etag || weak && t == "W/"+etag {
			return true
		}
	}
	return false
}
