package unpack

import (
	"bufio"
	"compress/bzip2"
	"errors"
	"io"
	"math"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
	"github.com/ulikunitz/xz/lzma"
)

// bufferSize is larger than the reads of the xz decoder. So the decoder never gets data together with io.EOF, after which it
// would overlook a further stream.
const bufferSize = 64 << 10

// decompress returns the content of a compressed file.
func (u *unpacker) decompress(f file, k kind) file {
	n := new(int64)
	archive := u.readPacked(f, k, func() int64 { return *n })
	content, err := k.decompress(u, archive)
	if err != nil {
		return file{err: u.explain(k.name, err)}
	}
	return readHead(nameOfContent(f.name), announcedSize(f.head), &layer{
		unpacker: u, kind: k.name, content: content, n: n,
		finish: func() error { return readTrailer(k.name, archive, maxTrailer) },
	})
}

// announcedSize returns the size of the first frame of a zstd file, or -1. The other formats have their sizes at the end.
func announcedSize(head []byte) int64 {
	var h zstd.Header
	if h.Decode(head) != nil || !h.HasFCS {
		return -1
	}
	return int64(min(h.FrameContentSize, math.MaxInt64))
}

func isCut(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) || errors.Is(err, xz.ErrBuf)
}

// isWindowError reports whether an archive needs more memory than it may use.
func isWindowError(err error) bool {
	_, isLzma := errors.AsType[*lzma.ErrDictSize](err)
	return isLzma || errors.Is(err, xz.ErrMemlimit) || errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded)
}

// takeWindow returns the memory for a further layer.
func (u *unpacker) takeWindow() int64 {
	u.windows++
	return u.window()
}

// openZstd returns a decoder without goroutines, which needs no Close.
func openZstd(u *unpacker, r *bufio.Reader) (io.Reader, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(uint64(u.takeWindow())))
}

func openBzip2(_ *unpacker, r *bufio.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }

func openLzma(u *unpacker, r *bufio.Reader) (io.Reader, error) {
	return lzma.ReaderConfig{DictCap: int(min(u.takeWindow(), math.MaxInt32))}.NewReader(r)
}

// openXz uses another library than openLzma, because that one lacks the filters for machine code.
func openXz(u *unpacker, r *bufio.Reader) (io.Reader, error) {
	return xz.NewReader(r, uint32(u.takeWindow()))
}

// gzipReader reads all members of a gzip file. Zeros may follow them: tapes and disks write whole blocks.
type gzipReader struct {
	*gzip.Reader
	archive *bufio.Reader
}

func openGzip(_ *unpacker, r *bufio.Reader) (io.Reader, error) {
	member, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	member.Multistream(false)
	return &gzipReader{member, r}, nil
}

func (g *gzipReader) Read(p []byte) (int, error) {
	n, err := g.Reader.Read(p)
	if isEnd(err) {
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
	switch {
	case errors.Is(err, gzip.ErrHeader):
		return errOtherData("gzip")
	case isEnd(err): // within the header
		return io.ErrUnexpectedEOF
	}
	g.Multistream(false)
	return err
}
