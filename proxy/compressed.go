package proxy

import (
	"context"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/compression"
	"glimpse/registry/image"
)

// allowCompression lets sendData compress the data, which must be all bytes of o. Responses of other routes are never
// compressed.
func (r *request) allowCompression(o chunk.Object) { r.compressible = &o }

// chooseCoding returns the coding in which the client may get the data, or "". It sets the headers that belong to this
// choice. Only images with a hash are compressed, because the client then notices every fault.
func (r *request) chooseCoding(d content) compression.Coding {
	c := r.server.cfg.Compression
	//mutate:replace cmd/glimpse/node.TestImageWithoutHashIsNotCompressed || d.ETag == "" =>
	if c == nil || r.compressible == nil || d.ETag == "" || d.Size == 0 || !r.http.IsGet() {
		return ""
	}
	agent := r.header("User-Agent")
	own := agent == httpread.OwnAgent
	if !own && (r.hasHeader("Range") || r.hasHeader("Content-Range")) {
		return ""
	}
	h := &r.http.Response.Header
	h.Add("Vary", "Accept-Encoding, User-Agent")
	// HTTP/1.0 has no chunks, so a cut response would look complete. If-Match can only name the uncompressed data.
	//mutate:replace cmd/tests/systest.TestOnlyWholeDownloadsOfKnownClientsAreCompressed !r.http.Request.Header.IsHTTP11() => false
	if !r.http.Request.Header.IsHTTP11() || r.hasHeader("If-Match") || !own && !c.Decodes(agent) {
		return ""
	}
	coding := c.Choose(strings.Join(r.headerValues("Accept-Encoding"), ","))
	if own && coding == "" && c.Choose("zstd") != "" {
		h.Set(httpread.CodingsHeader, "zstd")
	}
	return coding
}

// codedETag returns the entity tag of data in a coding, without the mark of a weak tag. It needs this mark, because two
// responses can have different blocks.
func codedETag(etag string, coding compression.Coding) string {
	return strings.TrimSuffix(etag, `"`) + "-" + string(coding) + `"`
}

// compressBody returns a body with the data of plain in a coding, and sets its headers. It returns nil if the image does not shrink.
func (r *request) compressBody(
	ctx context.Context, m image.Image, d content, part byteRange, coding compression.Coding, plain chunk.Body,
) *compression.Body {
	c, h := r.server.cfg.Compression, &r.http.Response.Header
	rawDisk := m.DiskFormat != nil && *m.DiskFormat == "raw" && (m.ContainerFormat == nil || *m.ContainerFormat != "compressed")
	if coding == "" || !c.Shrinks(ctx, *r.compressible, rawDisk) {
		return nil
	}
	h.Set("Content-Encoding", string(coding))
	h.Set("ETag", "W/"+codedETag(d.ETag, coding))
	h.Del("Accept-Ranges") // ranges count the bytes of the uncompressed data
	return c.NewBody(ctx, coding, *r.compressible, part.off, part.n, plain)
}
