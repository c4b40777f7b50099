package rawdisk

import (
	"context"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/holes"
	"glimpse/registry/image"
)

const (
	// maxRuns limits the bytes of an answer with holes.
	maxRuns = 1 << 20
	// listTime is the time after which such an answer ends. The tables of a large qcow2 file can be anywhere in the file, and
	// the image store may be slow.
	listTime = time.Second
)

// ListHoles describes the holes of the disk from a block on. The caller asks again for the rest. The result is nil while the
// holes are not known: a raw image must have been hashed.
func (d *Disk) ListHoles(ctx context.Context, from int64) ([]byte, error) {
	find := d.newZerosFinder()
	if find == nil || d.Size == 0 {
		return nil, nil
	}
	var runs holes.Runs
	started := time.Now()
	next := from       // first block that runs does not have
	zeros := int64(-1) // beginning of the current range of zeros; -1 in data
	// describe adds all blocks before pos. The range of zeros can begin within a block of data.
	describe := func(pos int64) {
		end := pos / BlockSize
		if pos == d.Size {
			end = d.BlockCount()
		}
		first := end
		if zeros >= 0 {
			first = min(end, (zeros+BlockSize-1)/BlockSize)
		}
		runs.Add(uint32(first-next), false)
		runs.Add(uint32(end-first), true)
		next = end
	}
	for pos := from * BlockSize; pos < d.Size; {
		n, isZero, err := find(ctx, pos)
		if err != nil && next > from {
			break // the next request reports it
		}
		if image.KindOf(err) == image.NotFound {
			return nil, nil // a part of the file has not been hashed
		}
		if err != nil {
			return nil, err
		}
		if isZero && zeros < 0 {
			describe(pos)
			zeros = pos
		} else if !isZero && zeros >= 0 {
			describe(pos)
			zeros = -1
		}
		pos = min(pos+n, d.Size)
		if pos == d.Size || pos/BlockSize > next && (runs.Len() > maxRuns || time.Since(started) > listTime) {
			describe(pos)
			break
		}
	}
	return runs.Encode(), nil
}

// zerosFinder reports whether the bytes from pos are known as zeros, and their number.
type zerosFinder func(ctx context.Context, pos int64) (n int64, isZero bool, err error)

// newZerosFinder returns nil if the holes are not known.
func (d *Disk) newZerosFinder() zerosFinder {
	if d.qcow2 == nil {
		return d.newZeroChunksFinder()
	}
	l1, l2 := tableReader{disk: d}, tableReader{disk: d}
	return func(ctx context.Context, pos int64) (int64, bool, error) {
		e, err := d.findExtent(ctx, &l1, &l2, pos)
		if err != nil && image.KindOf(err) == image.Unsupported { // a guest that reads the cluster must get the error
			size := d.qcow2.clusterSize()
			return size - pos&(size-1), false, nil
		}
		return e.n, e.kind == zeros, err
	}
}

// newZeroChunksFinder finds the chunks of zeros in the manifest of a raw image.
func (d *Disk) newZeroChunksFinder() zerosFinder {
	if d.file.Segment == nil {
		return nil
	}
	var segment chunk.Segment
	loaded := -1
	return func(ctx context.Context, pos int64) (int64, bool, error) {
		i := int(pos / d.file.ChunkSize)
		if n := i / chunk.SegmentChunks; n != loaded {
			var err error
			if segment, err = d.file.Segment(ctx, n); err != nil {
				return 0, false, err
			}
			loaded = n
		}
		_, isZero, known := segment.Digest(i % chunk.SegmentChunks)
		return d.file.ChunkSize - pos%d.file.ChunkSize, isZero && known, nil
	}
}
