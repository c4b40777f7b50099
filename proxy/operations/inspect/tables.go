package inspect

import (
	"bytes"
	"encoding/binary"
)

// maxOffset is beyond each real file, and far from an overflow.
const maxOffset = 1 << 56

// The programs that merge a chain of disks. qemu-img can't follow a parent in these formats.
const (
	mergeHyperV     = `"Convert-VHD FILE NEW -VHDType Dynamic" of Hyper-V`
	mergeVirtualBox = `"VBoxManage clonemedium FILE NEW"`
)

// parseHeader looks at the first sector. It leaves invalid headers to the checks of the upload and to qemu-img.
func (l *layout) parseHeader(h []byte) {
	switch {
	case bytes.HasPrefix(h, []byte("QFI\xfb")):
		l.format = "qcow2"
		l.parseQcow2(h)
	case isVMDK(h):
		l.format = "vmdk"
		l.parseVMDK(h)
	case bytes.HasPrefix(h, []byte("conectix")):
		l.format = "vhd"
		l.parseVHD(h)
	case bytes.HasPrefix(h, []byte("vhdxfile")):
		l.format = "vhdx"
		l.add(tableRange{off: vhdxRegions, size: vhdxTableSize, parse: l.parseVHDXRegions})
	case binary.LittleEndian.Uint32(h[0x40:]) == vdiMagic:
		l.format = "vdi"
		l.parseVDI(h)
	}
}

func (l *layout) needParent(merge string) {
	l.parent = PartialError("The " + l.format + " file holds only the differences to a parent disk. " +
		"Merge the chain where its files are, with " + merge + ", and use the new file")
}

// parseQcow2 follows the two levels of tables. The header has the bits of the cluster size (20), the size of the disk
// (24), and the entries (36) and the offset (40) of the first table.
func (l *layout) parseQcow2(h []byte) {
	const offsetMask, isCompressed, isZero = 1<<56 - 1<<9, 1 << 62, 1
	be := binary.BigEndian
	bits, disk, first := int64(be.Uint32(h[20:])), be.Uint64(h[24:]), be.Uint64(h[40:])
	if bits < 9 || bits > 21 || disk > maxOffset || first > maxOffset || len(checkQcow2(h)) > 0 {
		return
	}
	cluster := int64(1) << bits
	parseClusters := func(b []byte, index int64) {
		left := int64(disk) - index*(cluster/8)*cluster // a file may end where its disk ends
		for ; len(b) > 0 && left > 0; b, left = b[8:], left-cluster {
			switch e := be.Uint64(b); {
			case e&isCompressed != 0: // the offset, and above it the further sectors, of which the last may be unused
				offsetBits := 62 - (bits - 8)
				off, sectors := int64(e&(1<<offsetBits-1)), int64(e&(isCompressed-1)>>offsetBits)
				l.need(off, max(1, sectors*sector-off%sector))
			case e&isZero == 0 && e&offsetMask != 0:
				l.need(int64(e&offsetMask), min(cluster, left))
			}
		}
	}
	entries := min(int64(be.Uint32(h[36:])), divideUp(int64(disk), cluster/8*cluster))
	l.add(tableRange{off: int64(first), size: entries * 8, parse: func(b []byte, _ int64) {
		for n := range int64(len(b) / 8) {
			if off := be.Uint64(b[n*8:]) & offsetMask; off != 0 {
				l.add(tableRange{off: int64(off), size: cluster, index: n, parse: parseClusters})
			}
		}
	}})
}

func divideUp(n, unit int64) int64 { return (n + unit - 1) / unit }

// parseVMDK follows the grain directory and the grain tables, whose entries count sectors. The safety checks notice a
// cut in a file with a footer.
func (l *layout) parseVMDK(b []byte) {
	const isCompressed, zeroGrain, usualEntries = 1 << 16, 1, 512
	le := binary.LittleEndian
	h, directory := parseVMDK(b)
	if directory == 0 || max(directory, h.capacity) > maxOffset/sector || h.grain == 0 || h.grain > 1<<21 ||
		h.tableEntries != usualEntries {
		return
	}
	disk, grain := int64(h.capacity)*sector, int64(h.grain)*sector
	stored := grain
	if le.Uint32(b[8:])&isCompressed != 0 { // only the grain itself has its length
		stored = 1
	}
	parseGrains := func(b []byte, index int64) {
		for left := disk - index*usualEntries*grain; len(b) > 0 && left > 0; b, left = b[4:], left-grain {
			if at := int64(le.Uint32(b)); at > zeroGrain {
				l.need(at*sector, min(stored, left))
			}
		}
	}
	entries := divideUp(disk, usualEntries*grain)
	l.add(tableRange{off: int64(directory) * sector, size: entries * 4, parse: func(b []byte, _ int64) {
		for n := range int64(len(b) / 4) {
			if at := int64(le.Uint32(b[n*4:])); at > zeroGrain {
				l.add(tableRange{off: at * sector, size: usualEntries * 4, index: n, parse: parseGrains})
			}
		}
	}})
}

// parseVDI needs only the header: major version (0x46), type (0x4c), offset of the blocks (0x158), size of the disk
// (0x170) and of a block (0x178), and the blocks in the file (0x184). The blocks follow each other without gaps.
func (l *layout) parseVDI(h []byte) {
	const undo, differencing = 3, 4
	le := binary.LittleEndian
	kind, disk, block := le.Uint32(h[0x4c:]), le.Uint64(h[0x170:]), int64(le.Uint32(h[0x178:]))
	switch {
	case le.Uint16(h[0x46:]) != 1:
	case kind == undo, kind == differencing:
		l.needParent(mergeVirtualBox)
	case block > 0 && block <= 1<<30 && disk <= maxOffset:
		unused := divideUp(int64(disk), block)*block - int64(disk) // a file may end where its disk ends
		l.need(int64(le.Uint32(h[0x158:])), int64(le.Uint32(h[0x184:]))*block-unused)
	}
}
