package api

import (
	"context"
	"net"
	"strings"
	"time"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/tally"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/registry/image"
)

// allowCompression lets sendData compress the data, which must be all bytes of o. Responses of other routes are never
// compressed.
func (r *request) allowCompression(o chunk.Object) { r.compressible = &o }

// insistsOnZstd reports whether glimpse replicate asks, which needs no api.compress_downloads.
func (r *request) insistsOnZstd() bool {
	return r.header(httpread.CodingsHeader) == "zstd" && r.header("User-Agent") == httpread.OwnAgent
}

// compressionSettings returns the settings for this download. Without Codings, the node does not compress it.
func (r *request) compressionSettings() (s compression.Settings) {
	if c := r.server.cfg.Compression; c != nil {
		if s = c.Settings; r.insistsOnZstd() {
			s.Codings = []string{string(compression.Zstd)}
		}
	}
	return s
}

// chooseCoding returns the coding in which the client may get the data, or "". It sets the headers that belong to this choice.
func (r *request) chooseCoding(d content) compression.Coding {
	c := r.compressionSettings()
	if len(c.Codings) == 0 || !r.http.IsGet() {
		return ""
	}
	h := &r.http.Response.Header
	if r.compressible != nil && d.ETag != "" && d.Size != 0 && !r.wantsUncompressedRange() {
		h.Add("Vary", "Accept-Encoding, User-Agent")
	}
	coding, why := r.codingFor(d)
	if why == compression.FastConnection && c.Choose("zstd") != "" {
		h.Set(httpread.CodingsHeader, "zstd")
	}
	return coding
}

// wantsUncompressedRange reports whether another program than Glimpse asks for a range.
func (r *request) wantsUncompressedRange() bool {
	return r.header("User-Agent") != httpread.OwnAgent && (r.hasHeader("Range") || r.hasHeader("Content-Range"))
}

// codingFor returns a coding, or the reason why the download has none. Reasons that an operator must repair come last, so that
// downloads for which compression is not meant raise no alarm.
func (r *request) codingFor(d content) (compression.Coding, tally.Reason) {
	c, agent := r.compressionSettings(), r.header("User-Agent")
	offer := strings.Join(r.headerValues("Accept-Encoding"), ",")
	own, coding := agent == httpread.OwnAgent, c.Choose(offer)
	switch {
	case r.compressible == nil:
		return "", compression.OtherRoute
	case !own && !c.Decodes(agent):
		return "", compression.OtherProgram
	case r.wantsUncompressedRange() || r.hasHeader("If-Match"): // If-Match can only name the uncompressed data
		return "", compression.Range
	case d.Size == 0:
		return "", compression.DoesNotShrink
	//mutate:false cmd/glimpse/node.TestImageWithoutHashIsNotCompressed
	case d.ETag == "": // only with a hash, the client notices every fault
		return "", compression.NoHash
	//mutate:false cmd/tests/systest/clients.TestOnlyWholeDownloadsOfKnownClientsAreCompressed
	case !r.http.Request.Header.IsHTTP11(): // HTTP/1.0 has no chunks, so a cut response would look complete
		return "", compression.HTTP10
	case own && coding == "" && !strings.Contains(offer, "zstd"): // glimpse pull measures the connection itself
		return "", compression.FastConnection
	case coding == "":
		return "", compression.NoCoding
	}
	return coding, tally.Reason{}
}

// codedETag returns the entity tag of data in a coding, without the mark of a weak tag. It needs this mark, because two
// responses can have different blocks.
func codedETag(etag string, coding compression.Coding) string {
	return strings.TrimSuffix(etag, `"`) + "-" + string(coding) + `"`
}

// compressBody returns a body with the data of plain in a coding, and sets its headers. It counts the download, and
// returns nil if the download is not compressed.
func (r *request) compressBody(
	ctx context.Context, m image.Image, d content, part byteRange, coding compression.Coding, plain chunk.Body,
	p *clientconn.Pacer,
) *compression.Body {
	c, h := r.server.cfg.Compression, &r.http.Response.Header
	if len(r.compressionSettings().Codings) == 0 {
		return nil
	}
	client := compression.Client{
		Coding: coding, Address: r.server.clientAddress(r.http), Meter: deliveryMeter(r.http.Conn(), p),
		ReadsInTurn: r.insistsOnZstd(),
	}
	if coding == "" {
		_, why := r.codingFor(d)
		c.Skip(why, client.Address)
		return nil
	}
	rawDisk := m.DiskFormat != nil && *m.DiskFormat == "raw" && (m.ContainerFormat == nil || *m.ContainerFormat != "compressed")
	if !c.Shrinks(ctx, *r.compressible, rawDisk) {
		c.Skip(compression.DoesNotShrink, client.Address)
		return nil
	}
	h.Set("Content-Encoding", string(coding))
	h.Set("ETag", "W/"+codedETag(d.ETag, coding))
	h.Del("Accept-Ranges") // ranges count the bytes of the uncompressed data
	return c.NewBody(ctx, client, *r.compressible, part.off, part.n, plain)
}

// deliveryMeter asks the kernel what the client has acknowledged. The time of writes would show nothing until the send buffer,
// which has several MiB, is full.
func deliveryMeter(conn net.Conn, p *clientconn.Pacer) compression.Meter {
	return func() (d compression.Delivery) {
		if info := clientconn.TCPInfo(conn); info != nil {
			d.Bytes, d.Busy = int64(info.Bytes_acked), time.Duration(info.Busy_time)*time.Microsecond
			d.Sending = info.Unacked > 0 || info.Notsent_bytes > 0
		}
		d.Busy += p.Waited() // the limit counts as a slow connection, on which compression saves time
		return d
	}
}
