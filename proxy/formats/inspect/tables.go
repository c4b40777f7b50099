package inspect

import (
	"bytes"
	"encoding/binary"
)

// maxOffset is beyond each real file and disk, and far from an overflow.
const maxOffset = 1 << 61

// toBytes converts an offset or a size of the file. A larger one than maxOffset must not end the check: qemu reads
// zeros at any place beyond the file.
func toBytes(count, unit uint64) int64 { return int64(min(count, maxOffset/unit) * unit) }

func divideUp(n, unit int64) int64 { return (n + unit - 1) / unit }

// The programs that merge a chain of disks. qemu-img can't follow a parent in these formats.
const (
	mergeHyperV     = `"Convert-VHD FILE NEW -VHDType Dynamic" of Hyper-V`
	mergeVirtualBox = `"VBoxManage clonemedium FILE NEW"`
)

// parseHeader looks at the first sector. The parsers skip only files that the checks of an upload or qemu refuse.
func (w *Tables) parseHeader(h []byte) {
	switch {
	case bytes.HasPrefix(h, []byte("QFI\xfb")):
		w.format = "qcow2"
		w.parseQcow2(h)
	case isVMDK(h):
		w.format = "vmdk"
		w.parseVMDKHeader(h)
	case bytes.HasPrefix(h, []byte("conectix")):
		w.format = "vhd"
		w.parseVHD(h)
	case bytes.HasPrefix(h, []byte("vhdxfile")):
		w.format = "vhdx"
		w.addHeader(vhdxRegions, vhdxTableSize, w.parseVHDXRegions)
	case binary.LittleEndian.Uint32(h[0x40:]) == vdiMagic:
		w.format = "vdi"
		w.parseVDI(h)
	}
}

func (w *Tables) needParent(merge string) {
	w.fault = PartialError("The " + w.format + " file holds only the differences to a parent disk. " +
		"Merge the chain where its files are, with " + merge + ", and use the new file")
}

// needBlock notes a block that the file must have. left is the rest of the disk from this block on: a file may end
// where its disk ends.
func (w *Tables) needBlock(off, size, left int64) {
	if left > 0 {
		w.need(off, min(size, left))
	}
}

// parseQcow2 follows the two levels of tables. The header has the bits of the cluster size (20), the size of the disk
// (24), and the entries (36) and the offset (40) of the first table.
func (w *Tables) parseQcow2(h []byte) {
	const offsetMask, isCompressed, isZero = 1<<56 - 1<<9, 1 << 62, 1
	be := binary.BigEndian
	bits, disk, first := int64(be.Uint32(h[20:])), toBytes(be.Uint64(h[24:]), 1), toBytes(be.Uint64(h[40:]), 1)
	if bits < 9 || bits > 21 || len(checkQcow2(h)) > 0 {
		return
	}
	cluster, perTable := int64(1)<<bits, int64(1)<<bits/8
	parseCluster := func(b []byte, n int64) {
		switch e, left := be.Uint64(b), disk-n*cluster; {
		case left <= 0:
		case e&isCompressed != 0: // the offset, and above it the further sectors, of which the last may be unused
			offsetBits := 62 - (bits - 8)
			off, sectors := int64(e&(1<<offsetBits-1)), int64(e&(isCompressed-1)>>offsetBits)
			w.need(off, max(1, sectors*sector-off%sector))
		case e&isZero == 0 && e&offsetMask != 0:
			w.needBlock(int64(e&offsetMask), cluster, left)
		}
	}
	entries := min(int64(be.Uint32(h[36:])), divideUp(disk, perTable*cluster))
	w.add(tableRange{off: first, width: 8, entries: entries, parse: func(b []byte, n int64) {
		if off := int64(be.Uint64(b) & offsetMask); off != 0 {
			w.add(tableRange{off: off, width: 8, entries: perTable, index: n * perTable, parse: parseCluster})
		}
	}})
}

// parseVMDKHeader finds the header that qemu uses. A file that was written as a stream has it in its footer.
func (w *Tables) parseVMDKHeader(h []byte) {
	if _, directory := parseVMDK(h); directory != vmdkAtEnd {
		w.parseVMDK(h)
		return
	}
	w.need(sector, tailSize)
	w.addHeader(-2*sector, sector, func(footer []byte) {
		if isVMDK(footer) {
			w.parseVMDK(footer)
		} else {
			w.fault = w.cutOff()
		}
	})
}

// parseVMDK follows the grain directory and the grain tables, whose entries count sectors. A compressed grain begins
// with a marker, which has its length (8).
func (w *Tables) parseVMDK(b []byte) {
	const isCompressed, hasMarkers, markerSize, zeroGrain = 1 << 16, 1 << 17, 12, 1
	le := binary.LittleEndian
	h, directory := parseVMDK(b)
	flags, perTable := le.Uint32(b[8:]), int64(h.tableEntries)
	if h.grain == 0 || h.grain > 1<<21 || perTable == 0 || perTable > 512 {
		return
	}
	disk, grain := toBytes(h.capacity, sector), int64(h.grain)*sector
	w.need(0, toBytes(le.Uint64(b[64:]), sector)) // the space before the first grain
	stored, lastGrain := grain, int64(0)
	if flags&isCompressed != 0 {
		stored = 1
	}
	parseGrain := func(b []byte, n int64) {
		if at, left := int64(le.Uint32(b)), disk-n*grain; at > zeroGrain && left > 0 {
			w.needBlock(at*sector, stored, left)
			lastGrain = max(lastGrain, at*sector)
		}
	}
	entries := divideUp(disk, perTable*grain)
	w.add(tableRange{off: toBytes(directory, sector), width: 4, entries: entries, parse: func(b []byte, n int64) {
		if at := int64(le.Uint32(b)); at > zeroGrain {
			w.add(tableRange{off: at * sector, width: 4, entries: perTable, index: n * perTable, parse: parseGrain})
		}
	}})
	w.last = func() {
		if lastGrain > 0 && flags&isCompressed != 0 && flags&hasMarkers != 0 {
			w.addHeader(lastGrain, markerSize, func(m []byte) { w.need(lastGrain+markerSize, int64(le.Uint32(m[8:]))) })
		}
	}
}

// parseVDI follows the map of blocks, whose entries count blocks. The header has the major version (0x46), the type
// (0x4c), the offsets of the map (0x154) and of the blocks (0x158), the sizes of the disk (0x170) and of a block
// (0x178), and the entries of the map (0x180).
func (w *Tables) parseVDI(h []byte) {
	const undo, differencing, isZero = 3, 4, 1<<32 - 2 // a greater entry means that the block is absent
	le := binary.LittleEndian
	field := func(off int) int64 { return int64(le.Uint32(h[off:])) }
	kind, data, block, disk := field(0x4c), field(0x158), field(0x178), toBytes(le.Uint64(h[0x170:]), 1)
	switch {
	case le.Uint16(h[0x46:]) != 1:
	case kind == undo, kind == differencing:
		w.needParent(mergeVirtualBox)
	case block > 0 && block <= 1<<30:
		w.add(tableRange{off: field(0x154), width: 4, entries: field(0x180), parse: func(b []byte, n int64) {
			if at := int64(le.Uint32(b)); at < isZero {
				w.needBlock(data+at*block, block, disk-n*block)
			}
		}})
	}
}
