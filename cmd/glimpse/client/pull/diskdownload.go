package pull

import (
	"context"
	"errors"
	"slices"

	"glimpse/cachestore/blake3"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/holes"

	"golang.org/x/sync/errgroup"
)

const (
	// groupBlocks is the number of blocks in a group. A group is the unit of the scheduler, like a chunk.
	groupBlocks = 16
	groupSize   = groupBlocks * imageapi.BlockSize
	sumSize     = 32
)

// errNotWanted ends a transfer because other nodes have sent the rest.
var errNotWanted = errors.New("the rest is not wanted")

// downloadDisk fetches the disk in an image. Each block has a hash from its node.
func (c Config) downloadDisk(ctx context.Context, p *partFile) (Report, error) {
	groups, kept, err := p.findMissingGroups(ctx, c.Size(), c.Disk.Holes, c.Progress)
	if err != nil {
		return Report{}, err
	}
	// The scheduler gets only the missing groups, as if they were neighbours. So a request has several of them.
	d := c.newChunkDownload(p, slices.Repeat([]bool{true}, len(groups)), len(groups))
	d.fetch = func(ctx context.Context, n *node, t *task, to int) error {
		return d.fetchGroups(ctx, n, t, groups[t.from:to])
	}
	g, gctx := errgroup.WithContext(ctx)
	d.startWorkers(gctx, g, len(groups))
	err = g.Wait()
	r := d.report(kept)
	if err != nil {
		return r, err
	}
	r.HashAlgo, r.HashProved = "blake3", true
	if err := p.file.Truncate(c.Size()); err != nil { // removes the hashes
		return r, err
	}
	return r, p.commit()
}

func (c Config) blockRange(from, to int64) []uint32 {
	var list []uint32
	for ; from < min(to, c.Disk.Size); from += imageapi.BlockSize {
		list = append(list, uint32(from/imageapi.BlockSize))
	}
	return list
}

// fetchGroups is fetch for a disk. groups are the groups of the task.
func (d *chunkDownload) fetchGroups(ctx context.Context, n *node, t *task, groups []int) error {
	i, received := t.from, int64(0)
	var blocks []uint32
	for _, g := range groups {
		blocks = append(blocks, d.blockRange(int64(g)*groupSize, int64(g+1)*groupSize)...)
	}
	var sums []byte // of the current group
	err := d.Session.ReadBlocks(ctx, n.URL, *d.Disk, blocks, d.StallTimeout, func(block uint32, data []byte, sum [32]byte) error {
		if len(sums) == 0 && !d.scheduler.isWanted(t, i) {
			return errNotWanted
		}
		off := int64(block) * imageapi.BlockSize
		if err := d.part.writeSparse(data, off); err != nil {
			return &fatalError{err}
		}
		sums, received = append(sums, sum[:]...), received+int64(len(data))
		if len(sums) < groupBlocks*sumSize && off+int64(len(data)) < d.Size() {
			return nil
		}
		if _, err := d.part.file.WriteAt(sums, sumsOffset(d.Size(), int(block)/groupBlocks)); err != nil {
			return &fatalError{err}
		}
		d.finishChunk(n, t, i, received, float64(received)/groupSize)
		i, received, sums = i+1, 0, sums[:0]
		return nil
	})
	switch {
	case errors.Is(err, errNotWanted):
		return nil
	case imageapi.IsDamaged(err):
		return &fatalError{err}
	case imageapi.CodeOf(err) == imageapi.WrongData:
		return errors.Join(d.rejectChunk(t, i, n), err)
	}
	return err
}

// sumsOffset returns the offset of a group's hashes in the part file. They are behind the disk.
func sumsOffset(size int64, group int) int64 {
	return (size+groupSize-1)/groupSize*groupSize + int64(group)*groupBlocks*sumSize
}

// findMissingGroups returns the groups to fetch. They and the holes of the disk are holes afterwards.
func (p *partFile) findMissingGroups(ctx context.Context, size int64, empty *holes.Map, progress func(int64)) (groups []int, kept int64, err error) {
	count := int((size + groupSize - 1) / groupSize)
	if err := p.file.Truncate(sumsOffset(size, count)); err != nil {
		return nil, 0, err
	}
	buf, sums := make([]byte, groupSize), make([]byte, groupBlocks*sumSize)
	for i := 0; i < count; i++ {
		if ctx.Err() != nil {
			return nil, 0, context.Cause(ctx)
		}
		off := int64(i) * groupSize
		if end, isHole := empty.Find(uint32(i * groupBlocks)); isHole {
			to := int64(end) * imageapi.BlockSize
			if to < size {
				to = to / groupSize * groupSize
			}
			if to = min(to, size); to > off {
				if err := p.clearRange(off, to-off); err != nil {
					return nil, 0, err
				}
				progress(to - off)
				i = int((to+groupSize-1)/groupSize) - 1
				continue
			}
		}
		b := buf[:min(groupSize, size-off)]
		if _, err := p.file.ReadAt(sums, sumsOffset(size, i)); err != nil {
			return nil, 0, err
		}
		if [sumSize]byte(sums) != [sumSize]byte{} {
			if _, err := p.file.ReadAt(b, off); err != nil {
				return nil, 0, err
			}
			//mutate:replace TestInterruptedDownloadOfDiskContinues haveSums(b, sums) => true
			if haveSums(b, sums) {
				kept += int64(len(b))
				progress(int64(len(b)))
				continue
			}
		}
		groups = append(groups, i)
		if err := p.clearRange(off, int64(len(b))); err != nil {
			return nil, 0, err
		}
	}
	return groups, kept, nil
}

func haveSums(b, sums []byte) bool {
	for len(b) > 0 {
		n := min(len(b), imageapi.BlockSize)
		if blake3.Sum256(b[:n]) != [sumSize]byte(sums) {
			return false
		}
		b, sums = b[n:], sums[sumSize:]
	}
	return true
}
