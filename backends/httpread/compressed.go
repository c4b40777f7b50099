package httpread

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/klauspost/compress/zstd"
)

const (
	// OwnAgent is the User-Agent with which Glimpse reads images from another Glimpse. This agent also gets ranges in
	// zstd. Content-Range then counts the bytes before the compression.
	OwnAgent = "glimpse-transfer"
	// CodingsHeader tells OwnAgent in an uncompressed response that the server has the coding zstd. In a request, it
	// asks for this coding also from a node without api.compress_downloads.
	CodingsHeader = "X-Glimpse-Codings"
	// maxWindow is the limit of RFC 9659. It bounds the memory of a decoder.
	maxWindow = 8 << 20
)

// OfferZstd asks for a response that needs Decompress.
func OfferZstd(h http.Header) {
	h.Set("User-Agent", OwnAgent)
	h.Set("Accept-Encoding", "zstd")
}

// Decompress replaces a body in zstd by its content, which must have size bytes. The last bytes follow only after
// the check of the whole stream. Other responses stay as they are.
func Decompress(resp *http.Response, size int64) {
	if resp.Header.Get("Content-Encoding") == "zstd" {
		resp.Body, resp.ContentLength = decompressedBody{NewDecoder(resp.Body, size, maxWindow), resp.Body}, size
	}
}

type decompressedBody struct {
	io.Reader
	io.Closer
}

// NewDecoder returns the content of a zstd stream, which must have size bytes unless size is -1. The last bytes of
// such content follow only after the check of the whole stream. window limits the memory.
func NewDecoder(stream io.Reader, size int64, window uint64) io.Reader {
	return &decoder{stream: stream, window: window, left: size}
}

type decoder struct {
	stream io.Reader
	window uint64
	zstd   *zstd.Decoder // has no goroutine, so it needs no Close
	left   int64         // -1: unknown
	err    error
}

func (b *decoder) Read(p []byte) (n int, _ error) {
	if b.zstd == nil && b.err == nil {
		b.zstd, b.err = zstd.NewReader(b.stream, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(b.window))
	}
	if b.err != nil {
		return 0, b.err
	}
	if b.left < 0 {
		n, b.err = b.zstd.Read(p)
		return n, b.err
	}
	n, b.err = b.zstd.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	if b.left == 0 && b.err == nil {
		var more int
		if more, b.err = io.ReadFull(b.zstd, make([]byte, 1)); more > 0 {
			b.err = errors.New("the compressed data is too long")
		}
	}
	switch atEnd := errors.Is(b.err, io.EOF); {
	case atEnd && b.left > 0:
		b.err = fmt.Errorf("the compressed data lacks %d bytes: %w", b.left, io.ErrUnexpectedEOF)
	//mutate:false TestOnlyCorrectStreamIsDecompressedToItsEnd
	case !atEnd && b.left == 0:
		return 0, b.err
	}
	return n, b.err
}
