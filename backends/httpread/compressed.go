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
	// CodingsHeader tells OwnAgent in an uncompressed response that the server has the coding zstd.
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
		resp.Body, resp.ContentLength = &decompressedBody{ReadCloser: resp.Body, left: size}, size
	}
}

type decompressedBody struct {
	io.ReadCloser
	decoder *zstd.Decoder // has no goroutine, so it needs no Close
	left    int64
	err     error
}

func (b *decompressedBody) Read(p []byte) (n int, _ error) {
	if b.decoder == nil && b.err == nil {
		b.decoder, b.err = zstd.NewReader(b.ReadCloser, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	}
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.decoder.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	if b.left == 0 && b.err == nil {
		var more int
		if more, b.err = io.ReadFull(b.decoder, make([]byte, 1)); more > 0 {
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
