package plugins

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"glimpse/registry/image"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
	"github.com/ulikunitz/xz/lzma"
)

const (
	// maxWindow is the most memory for earlier data. It is enough for xz -9 and for zstd -19.
	maxWindow = 64 << 20
	// maxTrailer is the most data that may follow the content of an archive.
	maxTrailer = 1 << 20
)

// archiveFormats are the formats that can be unpacked while they arrive.
var archiveFormats = []struct {
	name, magic string
	open        func(*bufio.Reader) (io.Reader, error)
}{
	{"gzip", "\x1f\x8b\x08", openGzip},
	{"zstd", "\x28\xb5\x2f\xfd", openZstd},
	{"xz", "\xfd7zXZ\x00", openXz},
	{"zip", "PK\x03\x04", openZip},
}

// openZstd returns a decoder without goroutines, which needs no Close.
func openZstd(r *bufio.Reader) (io.Reader, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
}

// decompress unpacks an archive with one file. Other data, and images in the container compressed, stay as they are.
func (p *Pipeline) decompress(_ context.Context, d Data, _ []string) (Data, error) {
	if d.Image.ContainerFormat != nil && *d.Image.ContainerFormat == "compressed" {
		return d, nil
	}
	peeked := bufio.NewReaderSize(d.Body, 16)
	head, err := peeked.Peek(6)
	if err != nil && !errors.Is(err, io.EOF) {
		d.Body.Close()
		return Data{}, err
	}
	d.Body = struct {
		io.Reader
		io.Closer
	}{peeked, d.Body}
	for _, f := range archiveFormats {
		if !bytes.HasPrefix(head, []byte(f.magic)) {
			continue
		}
		source := &countingReader{r: d.takeExpectation()}
		a := &archiveReader{Closer: d.Body, source: source, buffered: bufio.NewReaderSize(source, 64<<10), format: f.name, pipeline: p}
		if a.content, err = f.open(a.buffered); err != nil {
			defer d.Body.Close()
			return Data{}, preferMismatch(source.r, a.translateError(err))
		}
		d.Body, d.Size = a, -1
		break
	}
	return d, nil
}

// countingReader counts the bytes of an archive. It remembers the last ones, and why a read has failed.
type countingReader struct {
	r    io.Reader
	n    int64
	last []byte
	err  error
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	c.last = append(c.last, p[max(0, n-64):n]...)
	c.last = c.last[max(0, len(c.last)-64):]
	if err != nil && !errors.Is(err, io.EOF) {
		c.err = err
	}
	return n, err
}

// archiveReader reads the content of an archive.
//
// Its size may be freeUnpacked plus maxRatio times the size of the archive. Usual disks stay far
// below, even if most of them is empty.
type archiveReader struct {
	io.Closer
	source   *countingReader
	buffered *bufio.Reader
	format   string
	content  io.Reader
	pipeline *Pipeline
	n        int64
	err      error
}

func (a *archiveReader) Read(p []byte) (int, error) {
	if a.err != nil {
		return 0, a.err
	}
	n, err := a.content.Read(p)
	a.n += int64(n)
	switch limit := a.pipeline.config.SizeLimit; {
	case limit > 0 && a.n > limit:
		a.err = image.Errorf(image.TooLarge, "The %s archive unpacks to more than the size limit of %d bytes.", a.format, limit)
	//mutate:false TestArchiveBombEndsEarly
	case a.n > a.pipeline.freeUnpacked+a.pipeline.maxRatio*a.source.n:
		a.err = image.Errorf(image.TooLarge, "The %s archive unpacks to more than %d times its size. Use a disk format that leaves out empty space, such as qcow2.", a.format, a.pipeline.maxRatio)
	case errors.Is(err, io.EOF):
		a.err = a.finish()
	case err != nil:
		a.err = a.translateError(err)
	}
	if a.err != nil && !errors.Is(a.err, io.EOF) {
		a.err = preferMismatch(a.source.r, a.err)
		return 0, a.err
	}
	return n, a.err
}

// finish reads the source to its end: only that shows whether it is complete and correct. It returns io.EOF.
func (a *archiveReader) finish() error {
	n, err := io.Copy(io.Discard, io.LimitReader(a.buffered, maxTrailer+1))
	switch {
	case err != nil:
		return a.translateError(err)
	case n > maxTrailer:
		return image.Errorf(image.Invalid, "The %s archive is followed by other data.", a.format)
	//mutate:false TestIncompleteArchiveIsRefused
	case a.format == "xz" && !endsWithFooter(a.source.last):
		return a.translateError(io.ErrUnexpectedEOF)
	}
	return io.EOF
}

// translateError returns the error of the source, or else an error about the archive.
func (a *archiveReader) translateError(err error) error {
	if a.source.err != nil {
		return a.source.err
	}
	var known *image.Error
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return image.Wrap(image.Invalid, io.ErrUnexpectedEOF, "The "+a.format+" archive is incomplete.")
	case isWindowError(err):
		return image.Wrap(image.Invalid, err, "Unpacking the "+a.format+" archive needs more than 64 MiB of memory. Compress the image again with a lower level, and without long distance matching.")
	}
	return image.Wrap(image.Invalid, err, "The "+a.format+" archive is damaged.")
}

// isWindowError reports whether an archive needs more memory than maxWindow.
func isWindowError(err error) bool {
	var dictionary *lzma.ErrDictSize
	return errors.As(err, &dictionary) || errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded)
}

// endsWithFooter reports whether the end of an xz file is the footer of a stream, which may be
// followed by zeros. The decoder takes a file that ends between two blocks for a complete one.
func endsWithFooter(last []byte) bool {
	last = bytes.TrimRight(last, "\x00")
	if len(last) < 12 || string(last[len(last)-2:]) != "YZ" {
		return false
	}
	footer := last[len(last)-12:]
	return binary.LittleEndian.Uint32(footer) == crc32.ChecksumIEEE(footer[4:10])
}

// gzipReader reads all members of a gzip file. Zeros may follow them: tapes and disks write whole blocks.
type gzipReader struct {
	*gzip.Reader
	archive *bufio.Reader
}

func openGzip(r *bufio.Reader) (io.Reader, error) {
	member, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	member.Multistream(false)
	return &gzipReader{member, r}, nil
}

func (g *gzipReader) Read(p []byte) (int, error) {
	n, err := g.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		err = g.next()
	}
	return n, err
}

// next opens the next member. It returns io.EOF if there is none.
func (g *gzipReader) next() error {
	for range maxTrailer {
		b, err := g.archive.ReadByte()
		if err != nil {
			return err
		}
		if b != 0 {
			_ = g.archive.UnreadByte() // it follows a ReadByte
			break
		}
	}
	err := g.Reset(g.archive)
	if errors.Is(err, gzip.ErrHeader) {
		return image.Errorf(image.Invalid, "The gzip archive is followed by other data.")
	}
	g.Multistream(false)
	return err
}

// xzFilters contains the filters that change data before its compression.
var xzFilters = map[uint64]string{3: "delta", 4: "x86", 5: "powerpc", 6: "ia64", 7: "arm", 8: "armthumb", 9: "sparc", 10: "arm64", 11: "riscv"}

func openXz(r *bufio.Reader) (io.Reader, error) {
	const streamHeader, mostSizes = 12, 20
	if head, err := r.Peek(streamHeader + 2 + mostSizes + 1); err == nil {
		flags, rest := head[streamHeader+1], head[streamHeader+2:]
		for _, hasSize := range []bool{flags&0x40 != 0, flags&0x80 != 0} {
			if hasSize {
				_, n := binary.Uvarint(rest)
				rest = rest[max(n, 0):]
			}
		}
		if id, _ := binary.Uvarint(rest); flags&3 != 0 {
			name := cmp.Or(xzFilters[id], fmt.Sprint(id))
			return nil, image.Errorf(image.Invalid, "The xz archive uses the filter %s, which this service does not support. Compress the image again without it: xz -6.", name)
		}
	}
	return xz.ReaderConfig{DictCap: maxWindow}.NewReader(r)
}
