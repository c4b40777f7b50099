package unpack

import (
	"bufio"
	"cmp"
	"errors"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/mikelolasagasti/xz"

	"glimpse/registry/base/bounded"
	"glimpse/registry/image"
)

const (
	// maxTrailer is the most data that may follow the content of an archive.
	maxTrailer = 1 << 20
	// maxOverhead is the most data in an archive beyond twice its content. Headers, padding and empty blocks cost time,
	// and the libraries skip them without returning.
	maxOverhead = 128 << 20
)

// Limits bound the work for an archive.
type Limits struct {
	// Window is the most memory for earlier data of xz, lzma or zstd. Such an archive inside another one gets an eighth.
	Window int64
	// DiskSize is the largest unpacked disk in bytes; 0: any.
	DiskSize int64
	// The content may have Free bytes plus Ratio times the size of the file. Ratio 0: any size.
	Free, Ratio int64
}

// source counts the bytes of the outermost file.
type source struct {
	*unpacker
	from io.Reader
	n    int64
	err  error
}

func (s *source) Read(p []byte) (n int, err error) {
	if s.err == nil {
		if s.err = s.ctx.Err(); s.err == nil {
			n, s.err = s.from.Read(p)
		}
		s.n += int64(n)
		if s.err != nil && !isEnd(s.err) {
			s.failure = s.err
		}
	}
	return n, s.err
}

func isEnd(err error) bool { return err == io.EOF } //nolint:errorlint // an error that wraps it is no end

// packed reads an archive for its decoder, and applies maxOverhead.
type packed struct {
	*unpacker
	kind    string
	from    io.Reader
	n       int64
	content func() int64 // bytes so far
}

// readPacked returns the bytes of an archive.
func (u *unpacker) readPacked(f file, k kind, content func() int64) *bufio.Reader {
	return bufio.NewReaderSize(&packed{unpacker: u, kind: k.name, from: f.reader(), content: content}, bufferSize)
}

func (a *packed) Read(p []byte) (int, error) {
	if (a.n-maxOverhead)/2 > a.content() {
		return 0, a.explain(a.kind, image.Errorf(image.TooLarge,
			"The %s archive has more than %d MiB of headers or padding.", a.kind, maxOverhead>>20))
	}
	n, err := a.from.Read(p)
	a.n += int64(n)
	return n, err
}

// layer reads the content of an archive, or one of its members.
type layer struct {
	*unpacker
	kind    string
	content io.Reader
	finish  func() error // checks what follows the content; may be nil
	n       *int64       // bytes of all members
	err     error
}

func (l *layer) Read(p []byte) (int, error) {
	if l.err == nil && l.ctx.Err() != nil {
		l.err = l.explain(l.kind, l.ctx.Err())
	}
	if l.err != nil {
		return 0, l.err
	}
	n, err := l.content.Read(p)
	*l.n += int64(n)
	switch {
	case l.DiskSize > 0 && *l.n/2 > l.DiskSize+maxTrailer: // the notes in an archive need space too
		err = l.sizeError()
	//mutate:false TestArchiveBombEndsEarly
	case l.exceedsRatio(*l.n, l.source.n):
		err = l.ratioError()
	case isEnd(err) && l.finish != nil:
		if problem := l.finish(); problem != nil {
			err = l.explain(l.kind, problem)
		}
	}
	if l.err = err; err != nil && !isEnd(err) {
		l.err = l.explain(l.kind, err)
	}
	return n, l.err
}

func (l Limits) exceedsRatio(content, file int64) bool {
	return l.Ratio > 0 && content > l.Free+l.Ratio*file
}

func (l Limits) sizeError() error {
	return image.Errorf(image.TooLarge, "The archive unpacks to more than the size limit of %d bytes.", l.DiskSize)
}

func (l Limits) ratioError() error {
	return image.Errorf(image.TooLarge, "The archive unpacks to more than %d times its size, which is the limit. "+
		"Use a disk format that leaves out empty space, such as qcow2.", l.Ratio)
}

// explain returns the first error of this pass, or the end of its context. Otherwise it turns the error of a library
// into a message for the user.
func (u *unpacker) explain(kind string, err error) error {
	known, isKnown := errors.AsType[*image.Error](err)
	switch {
	case isKnown:
	case isCut(err):
		known = image.Wrap(image.Invalid, io.ErrUnexpectedEOF, "The "+kind+" archive is incomplete.")
	case isWindowError(err):
		known = image.Wrap(image.Invalid, err, "Unpacking the "+kind+" archive needs more than "+humanize.IBytes(uint64(u.window()))+
			" of memory. Compress the image again with a lower level, and without long distance matching.")
	case errors.Is(err, xz.ErrOptions):
		known = image.Wrap(image.Unsupported, errNeedsXz, "The xz archive uses a filter such as arm64 or riscv, which Glimpse can't unpack.")
	default:
		known = image.Wrap(image.Invalid, err, "The "+kind+" archive is damaged.")
	}
	u.failure = cmp.Or(u.failure, u.ctx.Err(), error(known))
	return u.failure
}

// window returns the memory for the innermost layer that needs a window.
func (u *unpacker) window() int64 {
	if u.windows > 1 {
		return u.Window / 8
	}
	return u.Window
}

// readTrailer reads an archive to its end: only that shows whether its source is complete and correct.
func readTrailer(kind string, archive io.Reader, limit int64) error {
	_, err := bounded.Copy(io.Discard, archive, limit)
	if errors.Is(err, bounded.ErrTooLarge) {
		return errOtherData(kind)
	}
	return err
}

func errOtherData(kind string) error {
	return image.Errorf(image.Invalid, "The %s archive is followed by other data.", kind)
}

// limitDisk applies the limits to an unpacked disk.
func (u *unpacker) limitDisk(f file, v Verdict) (Disk, error) {
	switch {
	//mutate:false TestAnnouncedSizeIsRefusedAtOnce
	case u.DiskSize > 0 && f.size > u.DiskSize:
		return Disk{}, u.sizeError()
	case u.Size > 0 && u.exceedsRatio(f.size, u.Size):
		return Disk{}, u.ratioError()
	}
	return Disk{&limitedDisk{Limits: u.Limits, from: f.reader()}, v}, nil
}

type limitedDisk struct {
	Limits
	from io.Reader
	n    int64
}

func (d *limitedDisk) Read(p []byte) (int, error) {
	n, err := d.from.Read(p)
	if d.n += int64(n); d.DiskSize > 0 && d.n > d.DiskSize {
		return 0, d.sizeError()
	}
	return n, err
}
