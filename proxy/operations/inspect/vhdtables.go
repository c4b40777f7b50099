package inspect

import "encoding/binary"

// parseVHD follows the table of blocks. A dynamic file begins with a copy of its footer, which has the offset of the
// header (16), the size of the disk (48) and the type (60). The header has the offset (16) and the entries (28) of the
// table, and the size of a block (32). A bitmap of its sectors precedes each block.
func (l *layout) parseVHD(footer []byte) {
	const dynamic, differencing, isAbsent = 3, 4, 1<<32 - 1
	be := binary.BigEndian
	header, disk, kind := be.Uint64(footer[16:]), be.Uint64(footer[48:]), be.Uint32(footer[60:])
	if kind == differencing {
		l.needParent(mergeHyperV + ", or " + mergeVirtualBox)
	}
	if kind != dynamic || header < sector || max(header, disk) > maxOffset {
		return
	}
	l.add(tableRange{off: int64(header), size: sector, parse: func(h []byte, _ int64) {
		table, entries, block := be.Uint64(h[16:]), int64(be.Uint32(h[28:])), int64(be.Uint32(h[32:]))
		if string(h[:8]) != "cxsparse" || table > maxOffset || block < sector {
			return
		}
		bitmap := divideUp(block/sector, 8*sector) * sector
		l.add(tableRange{off: int64(table), size: entries * 4, parse: func(b []byte, _ int64) {
			for left := int64(disk); len(b) > 0 && left > 0; b, left = b[4:], left-block {
				if at := int64(be.Uint32(b)); at != isAbsent {
					l.need(at*sector, bitmap+min(block, left))
				}
			}
		}})
	}})
}

// These are the ids of VHDX as a file stores them.
const (
	// the table of blocks: 2dc27766-f623-4200-9d64-115e9bfd4a08
	vhdxBlocksID = "\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08"
	// the size of a block, and flags: caa16737-fa36-4d43-b3b6-33f0aa44e76b
	vhdxParametersID = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b"
	// the size of a logical sector: 8141bf1d-a96f-4709-ba47-f233a8faab5f
	vhdxSectorID = "\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f"
)

// vhdxLayout collects the facts that give the end of a VHDX file. Programs write their tables in different orders.
type vhdxLayout struct {
	*layout
	disk, block, sector int64 // sizes; 0 while unknown
	last, lastEntry     int64 // the offset of the file's last block, and its entry in the table
}

func (l *layout) parseVHDXRegions(b []byte, _ int64) {
	le, v := binary.LittleEndian, &vhdxLayout{layout: l}
	if e := vhdxEntry(b[16:], le.Uint32(b[8:]), vhdxMetadataID); e != nil && le.Uint64(e[16:]) <= maxOffset {
		off := int64(le.Uint64(e[16:]))
		l.add(tableRange{off: off, size: vhdxTableSize, parse: func(b []byte, _ int64) { v.parseMetadata(b, off) }})
	}
	if e := vhdxEntry(b[16:], le.Uint32(b[8:]), vhdxBlocksID); e != nil && le.Uint64(e[16:]) <= maxOffset {
		l.add(tableRange{off: int64(le.Uint64(e[16:])), size: int64(le.Uint32(e[24:])), parse: v.parseBlocks})
	}
}

func (v *vhdxLayout) parseMetadata(table []byte, off int64) {
	const hasParent = 2
	le := binary.LittleEndian
	addItem := func(id string, size int64, parse func([]byte)) {
		if e := vhdxEntry(table[32:], uint32(le.Uint16(table[10:])), id); e != nil {
			v.add(tableRange{off: off + int64(le.Uint32(e[16:])), size: size, parse: func(b []byte, _ int64) {
				parse(b)
				v.needLastBlock()
			}})
		}
	}
	addItem(vhdxDiskSizeID, 8, func(b []byte) { v.disk = int64(min(le.Uint64(b), maxOffset)) })
	addItem(vhdxSectorID, 4, func(b []byte) { v.sector = int64(le.Uint32(b)) })
	addItem(vhdxParametersID, 8, func(b []byte) {
		v.block = int64(le.Uint32(b))
		if b[4]&hasParent != 0 {
			v.needParent(mergeHyperV)
		}
	})
}

// parseBlocks reads entries that consist of an offset and, in its lowest bits, a state.
func (v *vhdxLayout) parseBlocks(b []byte, _ int64) {
	const stateMask, isPresent, offsetMask = 7, 6, maxOffset - 1<<20
	for n := range int64(len(b) / 8) {
		if e := binary.LittleEndian.Uint64(b[n*8:]); e&stateMask == isPresent && int64(e&offsetMask) > v.last {
			v.last, v.lastEntry = int64(e&offsetMask), n
		}
	}
	v.needLastBlock()
}

// needLastBlock allows a file to end where its disk ends. After the entries for 2^23 sectors, the table has one for a
// bitmap.
func (v *vhdxLayout) needLastBlock() {
	if v.last == 0 || v.block == 0 || v.sector == 0 {
		return
	}
	bitmaps := v.lastEntry / (v.sector<<23/v.block + 1)
	if left := v.disk - (v.lastEntry-bitmaps)*v.block; left > 0 {
		v.need(v.last, min(v.block, left))
	}
}
