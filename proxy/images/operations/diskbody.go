package operations

import (
	"context"
	"errors"
	"io"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/registry/image"
)

// maxRun is the number of chunks that diskBody reads at once. It reads ahead within a run only.
const maxRun = 64

// diskBody is the raw disk in a qcow2 file, as the body of an upload. The upload does not read the holes.
type diskBody struct {
	ctx      context.Context // of all reads
	disk     *rawdisk.Disk
	chunk    int64
	fileLeft int64           // bytes of the file that no part of the disk has needed yet
	progress func(bytes int) // nil: none

	pos int64
	run chunk.Body // nil: none
	end int64      // of run; before pos after a hole
}

// newDiskBody returns the disk in a file with size bytes. The caller closes it.
func newDiskBody(ctx context.Context, disk *rawdisk.Disk, size, chunkSize int64, progress func(int)) *diskBody {
	return &diskBody{ctx: ctx, disk: disk, chunk: chunkSize, fileLeft: size, progress: progress}
}

func (b *diskBody) advance(n int64) {
	b.pos += n
	if b.progress != nil {
		b.progress(int(n))
	}
}

// skipHole skips the next chunk if the file has no data for it. It returns the size of the chunk, or 0.
func (b *diskBody) skipHole() (int64, error) {
	if b.pos < b.end || b.pos == b.disk.Size {
		return 0, nil
	}
	n := min(b.chunk, b.disk.Size-b.pos)
	hole, err := b.disk.IsHole(b.ctx, b.pos, n)
	if err != nil || !hole {
		return 0, err
	}
	b.advance(n)
	return n, nil
}

func (b *diskBody) Read(p []byte) (int, error) {
	if b.pos == b.disk.Size {
		return 0, io.EOF
	}
	if b.pos >= b.end {
		if err := b.nextRun(); err != nil {
			return 0, err
		}
	}
	n, err := b.run.Read(p[:min(int64(len(p)), b.end-b.pos)])
	b.advance(int64(n))
	if errors.Is(err, io.EOF) { // the end of the run is not the end of the disk
		err = nil
		if b.pos < b.end {
			err = io.ErrUnexpectedEOF
		}
	}
	return n, err
}

// nextRun opens the data from pos up to the next hole.
func (b *diskBody) nextRun() error {
	b.Close()
	b.end = min(b.pos+b.chunk, b.disk.Size)
	for i := 1; i < maxRun && b.end < b.disk.Size; i++ {
		n := min(b.chunk, b.disk.Size-b.end)
		if hole, err := b.disk.IsHole(b.ctx, b.end, n); err != nil || hole {
			break // the next run reports the error
		}
		b.end += n
	}
	for pos := b.pos; pos < b.end; pos += b.chunk {
		n, err := b.disk.CountSourceBytes(b.ctx, pos, min(b.chunk, b.end-pos))
		if err != nil {
			return err
		}
		// If many table entries name the same cluster, a small file could fill the store.
		//mutate:false TestSmallFileCanNotFillTheStore
		if b.fileLeft -= n; b.fileLeft < 0 {
			return image.Errorf(image.Unsupported, "The disk has more data than the qcow2 file can contain.")
		}
	}
	var err error
	b.run, err = b.disk.OpenRange(b.ctx, b.pos, b.end-b.pos)
	return err
}

// Close ends the reads and waits for them.
func (b *diskBody) Close() {
	if b.run != nil {
		_ = b.run.Close() // never fails
		b.run = nil
	}
}
