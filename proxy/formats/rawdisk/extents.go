package rawdisk

import (
	"context"
	"encoding/binary"
)

type kind byte

const (
	zeros kind = iota
	plain
	compressed
)

// extent is a run of bytes of the disk with a common source. A compressed extent is within one cluster.
type extent struct {
	kind   kind
	n      int64 // bytes of the disk
	off    int64 // in the file: of the first byte, or of the compressed cluster
	packed int64 // bytes of the compressed cluster in the file
	skip   int64 // bytes of the decompressed cluster before the extent
}

// offsetMask selects the offset in an entry of both tables.
const offsetMask = 1<<56 - 1<<9

// subclusters is the number of parts of a cluster that have a state of their own, in a file with extended
// second-level entries.
const subclusters = 32

// tableReader reads entries of a table, and keeps the last page.
type tableReader struct {
	disk  *Disk
	index int64
	page  []byte
}

func (t *tableReader) entry(ctx context.Context, off int64) (uint64, error) {
	if off < 0 || off > t.disk.file.Size-8 { // the header can name any place
		return 0, damaged("a table is outside the file")
	}
	if index := off / pageSize; t.page == nil || t.index != index {
		page, err := t.disk.cache.loadPage(ctx, t.disk.file, index)
		if err != nil {
			return 0, err
		}
		t.page, t.index = page, index
	}
	return binary.BigEndian.Uint64(t.page[off%pageSize:]), nil
}

// countUnused returns the number of entries that have only zeros, from an entry in the last page. It looks at no other page.
func (t *tableReader) countUnused(off, entrySize, entries int64) (n int64) {
	b := t.page[off%pageSize:]
	for b = b[:min(int64(len(b)), entries*entrySize)]; len(b) >= 8 && binary.BigEndian.Uint64(b) == 0; b = b[8:] {
		n += 8
	}
	return n / entrySize
}

// findExtents returns the sources of n bytes from pos.
func (d *Disk) findExtents(ctx context.Context, pos, n int64) (list []extent, err error) {
	l1, l2 := tableReader{disk: d}, tableReader{disk: d}
	for n > 0 {
		e, err := d.findExtent(ctx, &l1, &l2, pos)
		if err != nil {
			return nil, err
		}
		e.n = min(e.n, n)
		pos, n = pos+e.n, n-e.n
		if k := len(list) - 1; k >= 0 && list[k].isFollowedBy(e) {
			list[k].n += e.n
			continue
		}
		list = append(list, e)
	}
	return list, nil
}

func (e extent) isFollowedBy(next extent) bool {
	return e.kind == next.kind && (e.kind == zeros || e.kind == plain && e.off+e.n == next.off)
}

// findExtent returns the source of the bytes from pos, up to the end of the cluster or further.
func (d *Disk) findExtent(ctx context.Context, l1, l2 *tableReader, pos int64) (extent, error) {
	h := d.qcow2
	size, cluster := h.clusterSize(), pos>>h.clusterBits
	skip := pos & (size - 1)
	first, err := l1.entry(ctx, h.l1+cluster>>h.l2Bits()*8)
	if err != nil {
		return extent{}, err
	}
	table, index := int64(first&offsetMask), cluster&(1<<h.l2Bits()-1)
	if table == 0 {
		return extent{kind: zeros, n: (1<<h.l2Bits()-index)<<h.clusterBits - skip}, nil
	}
	if table&(size-1) != 0 {
		return extent{}, damaged("a table entry is invalid")
	}
	entrySize := size >> h.l2Bits()
	entry, err := l2.entry(ctx, table+index*entrySize)
	switch {
	case err != nil:
		return extent{}, err
	case entry>>62&1 == 1:
		return d.compressedExtent(entry, skip)
	case entry == 0:
		// Large holes are much faster so.
		if n := l2.countUnused(table+index*entrySize, entrySize, 1<<h.l2Bits()-index); n > 0 {
			return extent{kind: zeros, n: n<<h.clusterBits - skip}, nil
		}
	}
	state := uint64(1<<subclusters - 1) // all subclusters are allocated
	if h.extendedL2 {
		if state, err = l2.entry(ctx, table+index*entrySize+8); err != nil {
			return extent{}, err
		}
	}
	return d.plainExtent(entry, state, skip)
}

// plainExtent returns the extent for a cluster that is not compressed. The lower half of state has the
// allocated subclusters, the upper half those that read as zeros.
func (d *Disk) plainExtent(entry, state uint64, skip int64) (extent, error) {
	h := d.qcow2
	off, size := int64(entry&offsetMask), h.clusterSize()
	if off&(size-1) != 0 || entry&1 != 0 && (h.version == 2 || h.extendedL2) {
		return extent{}, damaged("a table entry is invalid")
	}
	e := extent{kind: zeros, n: size - skip}
	if h.extendedL2 {
		part := size / subclusters
		sub := uint(skip / part)
		stateOf := func(k uint) uint64 { return state >> k & (1<<subclusters + 1) }
		end := sub + 1
		for end < subclusters && stateOf(end) == stateOf(sub) {
			end++
		}
		e.n = int64(end)*part - skip
		if stateOf(sub) == 1<<subclusters+1 || stateOf(sub) == 1 && off == 0 {
			return extent{}, damaged("the state of a subcluster is invalid")
		}
		if stateOf(sub) != 1 {
			return e, nil
		}
	}
	if off == 0 || entry&1 != 0 {
		return e, nil
	}
	if off >= d.file.Size {
		return extent{}, damaged("a cluster is outside the file")
	}
	if off+skip >= d.file.Size { // the last cluster of a file may be incomplete
		return e, nil
	}
	e.kind, e.off = plain, off+skip
	return e, nil
}

// compressedExtent returns the extent for a compressed cluster. Its entry has the offset, and above that the
// number of further sectors.
func (d *Disk) compressedExtent(entry uint64, skip int64) (extent, error) {
	h := d.qcow2
	offsetBits := 62 - (h.clusterBits - 8)
	off := int64(entry & (1<<offsetBits - 1))
	sectors := int64(entry >> offsetBits & (1<<(h.clusterBits-8) - 1))
	if off == 0 || off >= d.file.Size {
		return extent{}, damaged("a cluster is outside the file")
	}
	return extent{kind: compressed, n: h.clusterSize() - skip, off: off, packed: min((sectors+1)*512-off%512, d.file.Size-off), skip: skip}, nil
}
