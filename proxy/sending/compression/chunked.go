package compression

import (
	"fmt"
	"io"
	"net"
	"slices"
)

const (
	// maxHTTPChunk also limits how many compressed bytes urllib3 reads at once, even if the Python program asks for more.
	maxHTTPChunk = 64 << 10
	// chunkHeaderBytes is the length of the longest line before an HTTP chunk.
	chunkHeaderBytes = len("10000\r\n")
)

// chunkedWriter collects data and sends each HTTP chunk with one write. After an error, all calls return this error.
type chunkedWriter struct {
	to   io.Writer
	buf  []byte // begins with space for the header
	sent int64
	err  error
}

func newChunkedWriter(to io.Writer) *chunkedWriter {
	return &chunkedWriter{to: to, buf: make([]byte, chunkHeaderBytes, chunkHeaderBytes+maxHTTPChunk+len("\r\n"))}
}

func (w *chunkedWriter) Write(p []byte) (n int, _ error) {
	for n < len(p) && w.err == nil {
		space := chunkHeaderBytes + maxHTTPChunk - len(w.buf)
		k := min(len(p)-n, space)
		w.buf = append(w.buf, p[n:n+k]...)
		if n += k; k == space {
			_ = w.flush()
		}
	}
	return n, w.err
}

// buffersWriter is a connection that can send several buffers with one system call.
type buffersWriter interface {
	CanWriteBuffers() bool
	WriteBuffers(net.Buffers) (int64, error)
}

// writePlain writes data in blocks without compression. If possible, it makes no copy and few system calls, which halves the
// CPU time. Each block is an HTTP chunk: with larger chunks, Python clients need a third more CPU time for their memory.
func (w *chunkedWriter) writePlain(c *codec, p []byte) {
	var header [8]byte
	to, ok := w.to.(buffersWriter)
	if !ok || !to.CanWriteBuffers() {
		for data := range slices.Chunk(p, c.maxPlainBlock) {
			_, _ = w.Write(c.plainBlock(header[:0], len(data))) // w keeps the error
			_, _ = w.Write(data)
		}
		return
	}
	if w.flush() != nil || len(p) == 0 {
		return
	}
	var parts net.Buffers
	end := "" // of the previous HTTP chunk
	for data := range slices.Chunk(p, c.maxPlainBlock) {
		h := c.plainBlock(header[:0], len(data))
		parts, end = append(parts, fmt.Appendf(nil, "%s%x\r\n%s", end, len(h)+len(data), h), data), "\r\n"
	}
	var sent int64
	sent, w.err = to.WriteBuffers(append(parts, []byte(end)))
	w.sent += sent
}

func (w *chunkedWriter) flush() error {
	if n := len(w.buf) - chunkHeaderBytes; n > 0 && w.err == nil {
		header := fmt.Sprintf("%x\r\n", n)
		w.buf = append(w.buf, "\r\n"...)
		b := w.buf[chunkHeaderBytes-len(header):]
		copy(b, header)
		_, w.err = w.to.Write(b)
		w.sent += int64(len(b))
		w.buf = w.buf[:chunkHeaderBytes]
	}
	return w.err
}
