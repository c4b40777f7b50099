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
)

// insistsOnZstd reports whether glimpse replicate asks, which needs no api.compress_downloads.
func (d *download) insistsOnZstd() bool {
	return d.request.header(httpread.CodingsHeader) == "zstd" && d.request.header("User-Agent") == httpread.OwnAgent
}

// compressionSettings returns the settings for this download. Without Codings, the node does not compress it.
func (d *download) compressionSettings() (s compression.Settings) {
	if c := d.request.server.cfg.Compression; c != nil {
		if s = c.Settings; d.insistsOnZstd() {
			s.Codings = []string{string(compression.Zstd)}
		}
	}
	return s
}

// chooseCoding returns the coding in which the client may get the data, or "". It sets the headers that belong to this choice.
func (d *download) chooseCoding() compression.Coding {
	c := d.compressionSettings()
	if len(c.Codings) == 0 || !d.request.http.IsGet() {
		return ""
	}
	h := &d.request.http.Response.Header
	if d.object != nil && d.etag != "" && d.size != 0 && !d.wantsUncompressedRange() {
		h.Add("Vary", "Accept-Encoding, User-Agent")
	}
	coding, why := d.possibleCoding()
	if why == compression.FastConnection && c.Choose("zstd") != "" {
		h.Set(httpread.CodingsHeader, "zstd")
	}
	return coding
}

// wantsUncompressedRange reports whether another program than Glimpse asks for a range.
func (d *download) wantsUncompressedRange() bool {
	r := d.request
	return r.header("User-Agent") != httpread.OwnAgent && (r.hasHeader("Range") || r.hasHeader("Content-Range"))
}

// possibleCoding returns a coding, or the reason why the download has none. Reasons that an operator must repair
// come last, so that downloads for which compression is not meant raise no alarm.
func (d *download) possibleCoding() (compression.Coding, tally.Reason) {
	r := d.request
	c, agent := d.compressionSettings(), r.header("User-Agent")
	offer := strings.Join(r.headerValues("Accept-Encoding"), ",")
	own, coding := agent == httpread.OwnAgent, c.Choose(offer)
	switch {
	case d.object == nil:
		return "", compression.OtherRoute
	case !own && !c.Decodes(agent):
		return "", compression.OtherProgram
	case d.wantsUncompressedRange() || r.hasHeader("If-Match"): // If-Match can only name the uncompressed data
		return "", compression.Range
	case d.size == 0:
		return "", compression.DoesNotShrink
	//mutate:false cmd/glimpse/node.TestImageWithoutHashIsNotCompressed
	case d.etag == "": // only with a hash, the client notices every fault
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

// compressBody returns a body with the data of plain in d.coding, and sets its headers. It counts the download, and
// returns nil if the download is not compressed.
func (d *download) compressBody(ctx context.Context, plain chunk.Body, p *clientconn.Pacer) *compression.Body {
	r := d.request
	c, h := r.server.cfg.Compression, &r.http.Response.Header
	if len(d.compressionSettings().Codings) == 0 {
		return nil
	}
	client := compression.Client{
		Coding: d.coding, Address: r.server.clientAddress(r.http), Meter: deliveryMeter(r.http.Conn(), p),
		ReadsInTurn: d.insistsOnZstd(),
	}
	if d.coding == "" {
		_, why := d.possibleCoding()
		c.Skip(why, client.Address)
		return nil
	}
	m := &d.image
	rawDisk := m.DiskFormat != nil && *m.DiskFormat == "raw" && (m.ContainerFormat == nil || *m.ContainerFormat != "compressed")
	if !c.Shrinks(ctx, *d.object, rawDisk) {
		c.Skip(compression.DoesNotShrink, client.Address)
		return nil
	}
	h.Set("Content-Encoding", string(d.coding))
	h.Set("ETag", "W/"+codedETag(d.etag, d.coding))
	h.Del("Accept-Ranges") // ranges count the bytes of the uncompressed data
	return c.NewBody(ctx, client, *d.object, d.part.Off, d.part.N, plain)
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
