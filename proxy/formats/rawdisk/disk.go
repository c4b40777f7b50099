package rawdisk

import (
	"context"
	"errors"
	"io"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/inspect"
	"glimpse/registry/image"
)

// File is the data of an image in the cache of the node.
type File struct {
	Key  chunk.Key
	Size int64
	Open func(ctx context.Context, off, n int64) (chunk.Body, error)
	// Segment returns a part of the digests of the file's chunks. It is nil while the file has not been hashed.
	Segment   func(ctx context.Context, i int) (chunk.Segment, error)
	ChunkSize int64
}

// maxCorruptReads limits the reads of a range while the cache replaces a corrupt chunk.
const maxCorruptReads = 3

// readAt fills p from the offset off.
func (f File) readAt(ctx context.Context, p []byte, off int64) error {
	for try := 1; ; try++ {
		err := f.readOnce(ctx, p, off)
		if try == maxCorruptReads || !errors.Is(err, chunk.ErrCorrupt) {
			return err
		}
	}
}

func (f File) readOnce(ctx context.Context, p []byte, off int64) error {
	if len(p) == 0 {
		return nil
	}
	b, err := f.Open(ctx, off, int64(len(p)))
	if err != nil {
		return err
	}
	defer b.Close()
	w := sliceWriter{p}
	if _, err := b.WriteTo(&w); err != nil {
		return image.Wrap(image.Unavailable, err, "The image's data can't be read now.")
	}
	if len(w.rest) > 0 {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// sliceWriter copies into a slice.
type sliceWriter struct{ rest []byte }

func (w *sliceWriter) Write(p []byte) (int, error) {
	n := copy(w.rest, p)
	w.rest = w.rest[n:]
	if n < len(p) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// Disk is the disk that a guest sees. Several goroutines may use it.
type Disk struct {
	Size  int64
	cache *Cache
	file  File
	qcow2 *header // nil: the file is the disk
}

// maxSize is the size of the largest disk. Hosts need memory for each of its blocks, and a small qcow2 file can claim any
// size.
const maxSize = 16 << 40

// Open returns the disk in an image with the given disk_format.
func (c *Cache) Open(ctx context.Context, format string, f File) (*Disk, error) {
	if format != "raw" && format != "qcow2" {
		return nil, image.Errorf(image.Unsupported, "The disk_format is %s. Only raw and qcow2 images can be read as a raw disk. Download the image, convert it with \"qemu-img convert -O qcow2\", and upload the result as a new image.", format)
	}
	d := &Disk{Size: f.Size, cache: c, file: f}
	if f.Size == 0 && format == "raw" {
		return d, nil
	}
	var begin []byte
	if f.Size > 0 {
		var err error
		if begin, err = c.loadPage(ctx, f, 0); err != nil {
			return nil, err
		}
	}
	if found := detectFormat(begin); found != format {
		return nil, image.Errorf(image.Unsupported, "The disk_format of the image is %s, but its content is %s. Upload it as a new image with the correct disk_format.", format, found)
	}
	if format == "qcow2" {
		h, err := parseHeader(begin)
		if err != nil {
			return nil, err
		}
		d.Size, d.qcow2 = h.size, &h
	}
	if d.Size > maxSize {
		return nil, image.Errorf(image.Unsupported, "The disk in the image is larger than 16 TiB. Download the image instead.")
	}
	return d, nil
}

// detectFormat returns the format of a file that begins with b. Partition tables and the file systems of CDs
// are the content of a raw disk.
func detectFormat(b []byte) string {
	i := inspect.New()
	_, _ = i.Write(b[:min(len(b), 512)]) // never fails
	switch found := i.Finish().Format; found {
	case "gpt", "iso":
		return "raw"
	default:
		return found
	}
}

// LooksRaw reports whether programs that detect the format, such as qemu, see a raw disk. Otherwise, a guest could
// choose how its host reads the disk: the content could be a qcow2 file that names a file of the host.
func (d *Disk) LooksRaw(ctx context.Context) (bool, error) {
	begin := make([]byte, min(d.Size, 512))
	err := d.readReserved(ctx, begin, 0)
	//mutate:replace proxy/api.TestDiskIsFoundOnlyIfNovaWouldWriteTheSame detectFormat(begin) == "raw" => true
	return err == nil && detectFormat(begin) == "raw", err
}

// IsDecoded reports whether the disk differs from the file.
func (d *Disk) IsDecoded() bool { return d.qcow2 != nil }

// ReadAt fills p from the offset off. The range must be within the disk.
func (d *Disk) ReadAt(ctx context.Context, p []byte, off int64) error {
	if off < 0 || off > d.Size || int64(len(p)) > d.Size-off {
		return chunk.ErrRange
	}
	if d.qcow2 == nil {
		return d.file.readAt(ctx, p, off)
	}
	extents, err := d.findExtents(ctx, off, int64(len(p)))
	if err != nil {
		return err
	}
	r := clusterReader{disk: d}
	for i, e := range extents {
		part := p[:e.n]
		p = p[e.n:]
		switch e.kind {
		case zeros:
			clear(part)
		case plain: // the last cluster of a file may be incomplete
			inFile := min(e.n, d.file.Size-e.off)
			err = d.file.readAt(ctx, part[:inFile], e.off)
			clear(part[inFile:])
		case compressed:
			err = r.read(ctx, part, extents[i:])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readReserved is ReadAt for callers that have reserved no memory. p must not be empty.
func (d *Disk) readReserved(ctx context.Context, p []byte, off int64) error {
	if err := d.awaitData(ctx, off, int64(len(p))); err != nil {
		return err
	}
	done, err := d.cache.reserveWork(ctx, d)
	if err != nil {
		return err
	}
	defer done()
	return d.ReadAt(ctx, p, off)
}

// chunkBits is the logarithm of the usual size of a chunk in the node's cache.
const chunkBits = 22

// awaitData waits until the data of a range is in the node's cache.
func (d *Disk) awaitData(ctx context.Context, off, n int64) error {
	extents := []extent{{kind: plain, n: n, off: off}}
	if d.qcow2 != nil {
		var err error
		if extents, err = d.findExtents(ctx, off, n); err != nil {
			return err
		}
	}
	last := int64(-1)
	for _, e := range extents {
		length := e.n
		if e.kind == compressed {
			length = e.packed
		}
		for _, at := range []int64{e.off, min(e.off+length, d.file.Size) - 1} {
			if e.kind == zeros || at>>chunkBits == last {
				continue
			}
			last = at >> chunkBits
			if err := d.file.readAt(ctx, make([]byte, 1), at); err != nil {
				return err
			}
		}
	}
	return nil
}

// pieceSize is the size of the parts of a response.
const pieceSize = 256 << 10

var (
	pieces    = sync.Pool{New: func() any { return new([pieceSize]byte) }}
	zeroPiece [pieceSize]byte // for all holes
)

// OpenRange returns n bytes from off. It waits for the first bytes, so that errors of the file become errors of the
// request. ctx bounds the life of the body.
func (d *Disk) OpenRange(ctx context.Context, off, n int64) (chunk.Body, error) {
	if d.qcow2 == nil {
		return d.file.Open(ctx, off, n)
	}
	ctx = chunk.WithBulk(ctx, n >= chunk.DefaultGeometry.ChunkSize) // the cache sees only the short reads of clusters
	first, end := off/pieceSize, off+n
	b := &body{pipeline{cache: d.cache, count: (end+pieceSize-1)/pieceSize - first}, nil}
	b.parts.ctx, b.parts.cancel = context.WithCancel(ctx)
	b.parts.read = func(ctx context.Context, i int64) ([][]byte, error) {
		from, to := max(off, (first+i)*pieceSize), min(end, (first+i+1)*pieceSize)
		if unused, err := d.IsHole(ctx, from, to-from); unused || err != nil {
			return [][]byte{zeroPiece[:to-from]}, err
		}
		p := pieces.Get().(*[pieceSize]byte)[:to-from]
		return [][]byte{p}, d.readReserved(ctx, p, from)
	}
	b.parts.free = func(data [][]byte) {
		if p := (*[pieceSize]byte)(data[0][:pieceSize]); p != &zeroPiece {
			pieces.Put(p)
		}
	}
	if err := b.fill(); err != nil && !errors.Is(err, io.EOF) {
		b.parts.close()
		return nil, err
	}
	return b, nil
}

// body is a range of a decoded disk.
type body struct {
	parts pipeline
	ready []byte // unread bytes of the current part
}

func (b *body) fill() error {
	if len(b.ready) > 0 {
		return nil
	}
	data, err := b.parts.take()
	if err == nil {
		b.ready = data[0]
	}
	return err
}

func (b *body) Read(p []byte) (int, error) {
	if err := b.fill(); err != nil {
		return 0, err
	}
	n := copy(p, b.ready)
	b.ready = b.ready[n:]
	return n, nil
}

func (b *body) WriteTo(w io.Writer) (sent int64, err error) {
	for {
		if err := b.fill(); errors.Is(err, io.EOF) {
			return sent, nil
		} else if err != nil {
			return sent, err
		}
		n, err := w.Write(b.ready)
		b.ready, sent = b.ready[n:], sent+int64(n)
		if err != nil {
			return sent, err
		}
	}
}

// Close ends a waiting call.
func (b *body) Close() error {
	b.parts.close()
	return nil
}
