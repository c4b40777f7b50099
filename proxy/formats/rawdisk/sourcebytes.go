package rawdisk

import "context"

// maxRatio is more than compression can reach. Zstandard shrinks a cluster with one repeated byte up to 28,000 times.
const maxRatio = 32 << 10

// CountSourceBytes returns how many bytes of a qcow2 file are at least needed for n bytes of its disk from pos. The sum for the
// whole disk exceeds the size of the file only if several table entries name the same data. A valid file has no such entries.
func (d *Disk) CountSourceBytes(ctx context.Context, pos, n int64) (count int64, err error) {
	if d.qcow2 == nil {
		return n, nil
	}
	extents, err := d.findExtents(ctx, pos, n)
	for _, e := range extents {
		switch {
		case e.kind == plain: // the last cluster of a file may be incomplete
			count += max(0, min(e.n, d.file.Size-e.off))
		case e.kind == compressed && e.skip == 0: // packed includes the rest of the last sector
			count += max(e.packed-512, d.qcow2.clusterSize()/maxRatio, 1)
		}
	}
	return count, err
}
