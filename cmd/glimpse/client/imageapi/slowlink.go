package imageapi

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/image"
)

const (
	// slowRate is the rate of a connection in bytes per second below which compression saves more time than it takes.
	slowRate = 64 << 20
	// measuredWait is the time of waiting for data over which the rate is measured.
	measuredWait = 200 * time.Millisecond
	// minRest is the number of bytes for which a new request is worth it: two usual chunks, of which one is whole.
	minRest = 8 << 20
)

func isSlowRate(bytes int64, waited time.Duration) bool {
	return float64(bytes) < slowRate*waited.Seconds()
}

// isSlow reports whether a node can compress, and the link to it was slow.
func (s *Session) isSlow(base string) bool {
	_, slow := s.slowNodes.Load(base)
	return slow
}

// CompressDownloads makes nodes compress on a slow link also without api.compress_downloads. It is for copies between
// clouds, which are few. A storm of hypervisors must not take the processors of such nodes.
func (s *Session) CompressDownloads() { s.compressesDownloads.Store(true) }

// openFile requests the file of an image or a range of it. It asks for a compressed range if the link to this node was slow.
// With the size, a node still sends this file after it has converted the image.
func (s *Session) openFile(
	ctx context.Context, base, id string, size int64, header http.Header, stall time.Duration,
) (*http.Response, error) {
	//mutate:replace cmd/tests/systest/clients.TestGuestsAndDownloadsContinueAfterConversion (size, => (0,
	header.Set(image.FileSizeHeader, strconv.FormatInt(size, 10))
	header.Set("User-Agent", httpread.OwnAgent)
	if s.compressesDownloads.Load() {
		header.Set(httpread.CodingsHeader, "zstd")
	}
	if s.isSlow(base) && header.Get("Range") != "" {
		httpread.OfferZstd(header)
	}
	return s.openData(ctx, base, imagePath(id)+"/file", header, stall)
}

// fileBody returns the data in a response of openFile: n bytes from off, of a file with size bytes. If the node can
// compress and the link turns out to be slow, the rest comes from a new request.
func (s *Session) fileBody(
	ctx context.Context, resp *http.Response, base, id string, off, n, size int64, stall time.Duration,
) io.ReadCloser {
	if n >= 0 && resp.Request.Header.Get("Accept-Encoding") != "" {
		httpread.Decompress(resp, n)
		return resp.Body
	}
	if resp.Header.Get(httpread.CodingsHeader) != "zstd" {
		return resp.Body
	}
	return &measuredBody{
		ReadCloser: resp.Body, left: n,
		onSlow: func() { s.slowNodes.Store(base, true) },
		openRest: func(left int64) (io.ReadCloser, error) {
			return s.OpenRange(ctx, base, id, off+n-left, left, size, stall)
		},
	}
}

// measuredBody measures the rate only while it waits for data. So a slow disk or pipe of the caller does not count.
type measuredBody struct {
	io.ReadCloser
	left     int64
	onSlow   func()
	openRest func(left int64) (io.ReadCloser, error)

	waited   time.Duration
	received int64 // in this time
	slow     bool
}

func (b *measuredBody) Read(p []byte) (int, error) {
	if b.slow {
		return b.ReadCloser.Read(p)
	}
	began := time.Now()
	n, err := b.ReadCloser.Read(p)
	b.waited, b.received, b.left = b.waited+time.Since(began), b.received+int64(n), b.left-int64(n)
	if b.waited < measuredWait {
		return n, err
	}
	b.slow = isSlowRate(b.received, b.waited)
	b.waited, b.received = 0, 0
	if !b.slow {
		return n, err
	}
	b.onSlow()
	if err != nil || b.left < minRest {
		return n, err
	}
	b.ReadCloser.Close()
	rest, err := b.openRest(b.left)
	if err == nil {
		b.ReadCloser = rest
	}
	return n, err
}
