package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// File is the data of an image.
type File struct {
	Image image.Image // only the properties that a download needs
	ETag  string

	downloads *Downloads
	record    record
}

// Downloads gives clients the files that they may read, through the cache.
type Downloads struct {
	cfg         *settings
	permissions *permissions
	images      *imageTable
	cached      *CachedData
	folder      *folder
	readers     *Readers // with nodes, for the progress of a reader; see pace.go
	nodes       *nodes
}

// File returns the data of an image if the caller may download it. Without ok, the request must be forwarded.
func (d *Downloads) File(ctx context.Context, q Download) (f File, ok bool, err error) {
	r, ok, err := d.permissions.permit(ctx, q)
	if !ok {
		return File{}, false, err
	}
	return d.newFile(r), true, nil
}

func (d *Downloads) newFile(r record) File {
	m := image.Image{ID: r.ID, Status: image.Active, Owner: r.Owner, Size: &r.Size, DiskFormat: r.DiskFormat, ContainerFormat: r.ContainerFormat, Properties: r.Guards}
	if r.Uploaded != (image.UploadedFile{}) {
		m.Properties = maps.Clone(r.Guards)
		m.SetUploadedFile(r.Uploaded)
	}
	m.UpdatedAt, _ = time.Parse(time.RFC3339, r.Updated)
	f := File{downloads: d, record: r}
	if r.Checksum != "" {
		m.Checksum, f.ETag = &r.Checksum, strconv.Quote(r.Checksum)
	}
	if r.Hash != "" {
		m.HashAlgo, m.HashValue, f.ETag = &r.HashAlgo, &r.Hash, strconv.Quote(r.Hash)
	}
	f.Image = m
	return f
}

// FileOf returns the data of an image that File has returned.
func (d *Downloads) FileOf(m image.Image) File {
	r := record{ID: m.ID, Owner: m.Owner, Size: *m.Size, DiskFormat: m.DiskFormat, ContainerFormat: m.ContainerFormat, Guards: m.Properties}
	r.Uploaded = m.UploadedFile()
	if !m.UpdatedAt.IsZero() {
		r.Updated = m.UpdatedAt.Format(time.RFC3339)
	}
	if m.Checksum != nil {
		r.Checksum = *m.Checksum
	}
	if m.HashValue != nil {
		r.HashAlgo, r.Hash = *m.HashAlgo, *m.HashValue
	}
	return d.newFile(r)
}

// Object returns the data as the cache knows it.
func (f File) Object() chunk.Object { return f.record.object(dataPart, f.downloads.cfg.Geometry) }

// Key identifies the data in the cache.
func (f File) Key() chunk.Key { return f.Object().Key }

// Open reads n bytes from off through the cache. The end of the image follows only after the check of the whole file.
// So no client gets a whole file with wrong content, also not in parts.
func (f File) Open(ctx context.Context, off, n int64) (chunk.Body, error) {
	f.downloads.images.ifKnown(f.record.ID, func(m *imageState) { m.opened = time.Now() })
	if off+n < f.record.Size {
		return f.open(ctx, off, n)
	}
	return f.openEnd(ctx, off)
}

func (f File) open(ctx context.Context, off, n int64) (chunk.Body, error) {
	b, err := f.downloads.cached.cache.Open(ctx, f.objectForRange(off, n), off, n)
	return b, origin.UserError(err)
}

// objectForRange lets a short range come without the rest of the file.
func (f File) objectForRange(off, n int64) chunk.Object {
	if off+n < f.record.Size && n <= extentSize(f.downloads.cfg.Geometry) {
		return f.record.object(rangePart, f.downloads.cfg.Geometry)
	}
	return f.Object()
}

// HoldBackEnd returns a function like open. It returns the last bytes only after the check of the whole file. open
// returns data that comes from the file and has size bytes.
func (f File) HoldBackEnd(size int64, open holdback.OpenFunc) holdback.OpenFunc {
	return func(ctx context.Context, off, n int64) (chunk.Body, error) {
		if off+n < size {
			return open(ctx, off, n)
		}
		gate, err := holdback.NewGate(off, size, f.Rejected)
		if err != nil {
			return nil, err
		}
		check := f.newCheck()
		b, err := open(ctx, off, n)
		if err != nil {
			return nil, err
		}
		return gate.Hold(ctx, b, off, check)
	}
}

// newCheck returns the check for a response that begins now.
func (f File) newCheck() holdback.Check {
	began := time.Now()
	return holdback.Check{Wait: func(ctx context.Context) error { return origin.UserError(f.check(ctx, began)) }}
}

// openEnd opens all bytes from off.
func (f File) openEnd(ctx context.Context, off int64) (chunk.Body, error) {
	gate, err := holdback.NewGate(off, f.record.Size, f.Rejected)
	if err != nil {
		return nil, err
	}
	b := &checkedBody{file: f, gate: gate, check: f.newCheck(), rest: max(off, f.record.Size-holdback.Size)}
	b.ctx, b.cancel = context.WithCancel(ctx)
	if b.rest > off {
		b.current, err = f.openPaced(b.ctx, gate, off, b.rest-off)
	} else {
		err = b.openRest()
	}
	if err != nil {
		b.cancel()
		return nil, origin.UserError(err)
	}
	return b, nil
}

// checkedBody sends a range that has the end of an image. It opens the end apart from the rest, because the cache has
// faster ways to send data that passes no gate.
type checkedBody struct {
	file   File
	gate   holdback.Gate
	check  holdback.Check
	ctx    context.Context
	cancel context.CancelFunc
	rest   int64 // offset of the part that is held back; -1: it is open

	mu      sync.Mutex
	current chunk.Body
	closed  bool
}

func (b *checkedBody) WriteTo(w io.Writer) (int64, error) {
	n, err := b.current.WriteTo(w)
	if err != nil || b.rest < 0 {
		return n, err
	}
	if err := b.openRest(); err != nil {
		return n, err
	}
	k, err := b.current.WriteTo(w)
	return n + k, err
}

func (b *checkedBody) Read(p []byte) (int, error) {
	n, err := b.current.Read(p)
	if !errors.Is(err, io.EOF) || b.rest < 0 {
		return n, err
	}
	return n, b.openRest()
}

// openRest opens the part that is held back.
func (b *checkedBody) openRest() error {
	next, err := b.file.open(b.ctx, b.rest, b.file.record.Size-b.rest)
	if err == nil {
		next, err = b.gate.Hold(b.ctx, next, b.rest, b.check)
	}
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		next.Close()
		return io.ErrClosedPipe
	}
	if b.current != nil {
		b.current.Close()
	}
	b.current, b.rest = next, -1
	return nil
}

// Close ends a running call.
func (b *checkedBody) Close() error {
	b.cancel()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	b.closed = true
	if b.current == nil {
		return nil
	}
	return b.current.Close()
}

// checkInterval is the time between two checks for the same image. A guest reads thousands of blocks in this time.
const checkInterval = 10 * time.Second

// Check waits until a node has found the hash of the whole file correct. The data of this node then belongs to that file.
func (f File) Check(ctx context.Context) error {
	now, key, isChecked := time.Now(), f.Key(), false
	f.downloads.images.ifKnown(f.record.ID, func(m *imageState) {
		isChecked = m.checkedKey == key && now.Sub(m.checked) < checkInterval && !m.rejected.After(m.checked)
	})
	if isChecked {
		return nil
	}
	if err := f.check(ctx, now); err != nil {
		return origin.UserError(err)
	}
	f.downloads.images.update(f.record.ID, func(m *imageState) { m.checkedKey, m.checked = key, now })
	return nil
}

// ChunkSize returns the size of the chunks to which the digests of Segment belong.
func (f File) ChunkSize() int64 { return f.downloads.cfg.Geometry.ChunkSize }

// Segment returns a part of the digests of the file's chunks. It waits until the hash of the whole file was found correct.
func (f File) Segment(ctx context.Context, i int) (chunk.Segment, error) {
	g := f.downloads.cfg.Geometry
	o := f.record.object(digestsPart, g)
	const full = chunk.SegmentChunks * int64(len(chunk.Digest{}))
	off := int64(i) * full
	n := min(full, o.Size-off)
	if n <= 0 {
		return nil, chunk.ErrRange
	}
	body, err := f.downloads.cached.cache.Open(ctx, o, off, n)
	if err != nil {
		return nil, origin.UserError(err)
	}
	defer body.Close()
	b := make([]byte, n)
	if _, err := io.ReadFull(body, b); err != nil {
		return nil, origin.UserError(err)
	}
	return chunk.ParseSegment(b, i, g.ChunkCount(f.record.Size))
}

// check waits until the hash of the whole file was found correct. It then compares all chunks that this node has or
// has sent with the digests of that file. Chunks can differ if they were read as a range, or if they come from an earlier
// transfer that has failed. began is the time at which a client received the first chunk.
func (f File) check(ctx context.Context, began time.Time) error {
	g := f.downloads.cfg.Geometry
	o := f.record.object(digestsPart, g)
	correct, err := f.downloads.cached.cache.Open(ctx, o, 0, o.Size)
	if err != nil {
		return err
	}
	defer correct.Close()
	// All clients may end at the same time, so none gets the memory for all digests of a large image.
	want := make([]byte, min(o.Size, chunk.SegmentChunks*int64(len(chunk.Digest{}))))
	for i, segment := range f.downloads.cached.cache.Digests(f.Key(), g.ChunkCount(f.record.Size)) {
		if n, err := io.ReadFull(correct, want[:len(segment)]); err != nil {
			return fmt.Errorf("%d of %d bytes of the digests: %w", n, len(segment), err)
		}
		for k := range segment.ChunkCount() {
			d, _, known := segment.Digest(k)
			//mutate:false TestWrongChunksOfEarlierTransferAreFound
			if known && !bytes.Equal(d[:], want[k*len(d):][:len(d)]) {
				f.downloads.cached.reject(f.record.ID)
				return fmt.Errorf("chunk %d differs from the file of the upstream service: %w", i*chunk.SegmentChunks+k, chunk.ErrCorrupt)
			}
		}
	}
	if f.Rejected().After(began) {
		return fmt.Errorf("wrong data of the image was dropped during the download: %w", chunk.ErrCorrupt)
	}
	return nil
}

// Rejected returns the last time at which a node has found wrong data of the image, or the zero time.
func (f File) Rejected() (t time.Time) {
	f.downloads.images.ifKnown(f.record.ID, func(m *imageState) { t = m.rejected })
	return t
}
