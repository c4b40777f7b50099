package unpack

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"math"

	"glimpse/registry/image"

	"github.com/klauspost/compress/flate"
)

// The signatures of the records in a ZIP archive.
const (
	zipFile       = "PK\x03\x04" // header of a file, followed by its data
	zipDescriptor = "PK\x07\x08" // checksum and sizes after the data
	zipDirectory  = "PK\x01\x02" // entry of the directory at the end
)

// The methods of compression.
const (
	zipStored  = 0
	zipDeflate = 8
	zipBzip2   = 12
)

// maxBzip2 limits the entries with bzip2, because its decoder can't be reused, and takes 3.6 MB. Programs store folders
// without compression, so this is enough for maxMembers files with their companions from macOS.
const maxBzip2 = 100

var (
	errZipBzip2  = image.Errorf(image.Unsupported, "The zip archive has more than %d entries with bzip2.", maxBzip2)
	errZipMethod = image.Errorf(image.Unsupported, "The zip archive is encrypted, or it uses an unusual compression such as Deflate64.")
	errZipSum    = errors.New("wrong checksum")
	errZipRecord = errors.New("the directory does not match the files")

	little = binary.LittleEndian
)

// zipReader reads a ZIP archive while it arrives. archive/zip can't: it begins with the directory at the end.
type zipReader struct {
	archive *bufio.Reader
	files   int
	symlink []string
	inflate io.Reader // for all members with Deflate
	bzip2s  int

	// The current member:
	content       io.Reader
	sum           hash.Hash32
	expected      uint32
	hasDescriptor bool
}

func listZip(r *bufio.Reader) memberReader { return &zipReader{archive: r} }

func (z *zipReader) links() []string { return z.symlink }

// next requires that the current member was read to its end.
func (z *zipReader) next() (string, int64, error) {
	if !z.isAt(zipFile) {
		return "", 0, z.readDirectory()
	}
	header, name, extra, err := z.readRecord(30, 26)
	if err != nil {
		return "", 0, err
	}
	flags, method := little.Uint16(header[6:]), little.Uint16(header[8:])
	packed, size := int64(little.Uint32(header[18:])), int64(little.Uint32(header[22:]))
	if packed == math.MaxUint32 || size == math.MaxUint32 {
		size, packed = zip64Sizes(extra, size, packed)
	}
	z.files++
	z.sum, z.expected, z.hasDescriptor = crc32.NewIEEE(), little.Uint32(header[14:]), flags&8 != 0
	data := io.LimitReader(z.archive, packed)
	if z.hasDescriptor {
		data = &untilDescriptor{archive: z.archive}
	}
	switch {
	case flags&1 != 0: // encrypted
		return "", 0, errZipMethod
	case method == zipDeflate:
		z.content, err = z.resetInflate()
	case method == zipStored:
		z.content = data
	case method == zipBzip2:
		if z.bzip2s++; z.bzip2s > maxBzip2 {
			return "", 0, errZipBzip2
		}
		z.content = bzip2.NewReader(data)
	default:
		return "", 0, errZipMethod
	}
	return string(name), size, err
}

// resetInflate returns the decoder for the next member. It reads no byte too much, because the archive is an
// io.ByteReader.
func (z *zipReader) resetInflate() (io.Reader, error) {
	if used, ok := z.inflate.(flate.Resetter); ok {
		return z.inflate, used.Reset(z.archive, nil)
	}
	z.inflate = flate.NewReader(z.archive)
	return z.inflate, nil
}

func (z *zipReader) isAt(signature string) bool {
	b, _ := z.archive.Peek(len(signature)) // the next read gets the error again
	return string(b) == signature
}

// readRecord reads a header of size bytes, and then the name and the extra fields. The header has their lengths at the offset
// lengthsAt.
func (z *zipReader) readRecord(size, lengthsAt int) (header, name, extra []byte, err error) {
	header = make([]byte, size)
	if _, err := io.ReadFull(z.archive, header); err != nil {
		return nil, nil, nil, unexpectedEnd(err)
	}
	n := int(little.Uint16(header[lengthsAt:]))
	rest := make([]byte, n+int(little.Uint16(header[lengthsAt+2:])))
	_, err = io.ReadFull(z.archive, rest)
	return header, rest[:n], rest[n:], unexpectedEnd(err)
}

// zip64Sizes replaces the sizes that did not fit into the header by those in the additional fields.
func zip64Sizes(extra []byte, size, packed int64) (int64, int64) {
	for len(extra) >= 4 {
		id, n := little.Uint16(extra), min(int(little.Uint16(extra[2:])), len(extra)-4)
		if field := extra[4:]; id == 1 && n >= 16 {
			return int64(little.Uint64(field)), int64(little.Uint64(field[8:]))
		} else if id == 1 && n >= 8 { // some programs write only the size that is too large
			return int64(little.Uint64(field)), packed
		}
		extra = extra[4+n:]
	}
	return size, packed
}

func (z *zipReader) Read(p []byte) (int, error) {
	n, err := z.content.Read(p)
	z.sum.Write(p[:n])
	if !isEnd(err) {
		return n, err
	}
	if _, err := z.archive.Peek(1); err != nil {
		return n, unexpectedEnd(err)
	}
	if z.hasDescriptor {
		if err := z.readDescriptor(); err != nil {
			return n, unexpectedEnd(err)
		}
	}
	//mutate:false TestDamagedArchiveIsRefused
	if z.sum.Sum32() != z.expected {
		return n, errZipSum
	}
	return n, io.EOF
}

// readDescriptor reads the checksum after the data. Its signature is optional. The sizes have 4 or 8 bytes, as the next
// signature shows.
func (z *zipReader) readDescriptor() error {
	if z.isAt(zipDescriptor) {
		_, _ = z.archive.Discard(len(zipDescriptor)) // the bytes are in the buffer
	}
	b, err := z.archive.Peek(16)
	if err != nil {
		return err
	}
	z.expected = little.Uint32(b)
	size := 20
	if next := string(b[12:]); next == zipDirectory || next == zipFile {
		size = 12
	}
	_, err = z.archive.Discard(size)
	return err
}

// readDirectory returns io.EOF if the directory has an entry for each file. Only the directory says which files are links.
func (z *zipReader) readDirectory() error {
	const unix, typeMask, link = 3, 0o170000, 0o120000
	for ; z.files >= 0 && z.isAt(zipDirectory); z.files-- {
		header, name, _, err := z.readRecord(46, 28)
		if err != nil {
			return err
		}
		if _, err := z.archive.Discard(int(little.Uint16(header[32:]))); err != nil { // the comment
			return unexpectedEnd(err)
		}
		if header[5] == unix && little.Uint16(header[40:])&typeMask == link && len(z.symlink) < maxMembers {
			z.symlink = append(z.symlink, string(name))
		}
	}
	if _, err := z.archive.Peek(4); err != nil {
		return unexpectedEnd(err)
	}
	if z.files != 0 {
		return errZipRecord
	}
	return io.EOF
}

// untilDescriptor reads data whose size is unknown, because the archive was written to a pipe. The data ends at a descriptor
// with the right size. A ZIP archive inside the data has descriptors with other sizes.
type untilDescriptor struct {
	archive *bufio.Reader
	n       uint32 // the lower bits are enough
}

func (u *untilDescriptor) Read(p []byte) (int, error) {
	const sizeAt, known = 8, 12
	if _, err := u.archive.Peek(known); err != nil {
		return 0, unexpectedEnd(err)
	}
	b, _ := u.archive.Peek(min(u.archive.Buffered(), len(p)+known))
	if string(b[:4]) == zipDescriptor && little.Uint32(b[sizeAt:]) == u.n {
		return 0, io.EOF
	}
	end := len(b) - len(zipDescriptor) + 1
	if i := bytes.Index(b[1:], []byte(zipDescriptor)); i >= 0 {
		end = i + 1
	}
	n, err := u.archive.Read(p[:min(len(p), end)])
	u.n += uint32(n)
	return n, err
}

// unexpectedEnd keeps the end of an archive from looking like the end of its content.
func unexpectedEnd(err error) error {
	if isEnd(err) {
		return io.ErrUnexpectedEOF
	}
	return err
}
