package inspect

import "encoding/binary"

// parseVHD follows the table of blocks. A dynamic file begins with a copy of its footer, which has the offset of the
// header (16), the size of the disk (48) and the type (60). The header has the offset (16) and the entries (28) of the
// table, and the size of a block (32). A bitmap of its sectors precedes each block.
func (w *Tables) parseVHD(footer []byte) {
	const fixed, differencing, isAbsent = 2, 4, 1<<32 - 1
	be := binary.BigEndian
	disk := toBytes(be.Uint64(footer[48:]), 1)
	switch be.Uint32(footer[60:]) { // qemu reads an unknown type like a dynamic file
	case differencing:
		w.needParent(mergeHyperV + ", or " + mergeVirtualBox)
		return
	case fixed:
		w.need(0, disk)
		return
	}
	w.addHeader(toBytes(be.Uint64(footer[16:]), 1), sector, func(h []byte) {
		entries, block := int64(be.Uint32(h[28:])), int64(be.Uint32(h[32:]))
		if string(h[:8]) != "cxsparse" || block < sector {
			return
		}
		bitmap := divideUp(block/sector, 8*sector) * sector
		entries = min(entries, divideUp(disk, block))
		w.add(tableRange{off: toBytes(be.Uint64(h[16:]), 1), width: 4, entries: entries, parse: func(b []byte, n int64) {
			if at := int64(be.Uint32(b)); at != isAbsent {
				w.needBlock(at*sector+bitmap, block, disk-n*block)
			}
		}})
	})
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
	*Tables
	disk, block, sector  int64 // sizes; 0 while unknown
	blocks               tableRange
	lastBlock, lastEntry int64 // the offset of the file's last block, and its entry in the table
}

func (w *Tables) parseVHDXRegions(b []byte) {
	le, v := binary.LittleEndian, &vhdxLayout{Tables: w}
	if e := vhdxEntry(b[16:], le.Uint32(b[8:]), vhdxMetadataID); e != nil {
		off := toBytes(le.Uint64(e[16:]), 1)
		w.addHeader(off, vhdxTableSize, func(b []byte) { v.parseMetadata(b, off) })
	}
	if e := vhdxEntry(b[16:], le.Uint32(b[8:]), vhdxBlocksID); e != nil {
		off, entries := toBytes(le.Uint64(e[16:]), 1), int64(le.Uint32(e[24:])/8)
		v.blocks = tableRange{off: off, width: 8, entries: entries, parse: v.parseBlock}
		v.findLastBlock()
	}
}

func (v *vhdxLayout) parseMetadata(items []byte, off int64) {
	const hasParent = 2
	le := binary.LittleEndian
	addItem := func(id string, size int64, parse func([]byte)) {
		if e := vhdxEntry(items[32:], uint32(le.Uint16(items[10:])), id); e != nil {
			v.addHeader(off+int64(le.Uint32(e[16:])), size, parse)
		}
	}
	addItem(vhdxDiskSizeID, 8, func(b []byte) { v.disk = toBytes(le.Uint64(b), 1) })
	addItem(vhdxSectorID, 4, func(b []byte) { v.sector = int64(le.Uint32(b)) })
	addItem(vhdxParametersID, 8, func(b []byte) {
		v.block = int64(le.Uint32(b))
		if b[4]&hasParent != 0 {
			v.needParent(mergeHyperV)
		}
	})
}

func (v *vhdxLayout) findLastBlock() {
	v.lastBlock, v.last = 0, v.needLastBlock
	v.add(v.blocks)
}

// parseBlock reads an entry that consists of an offset in MiB and, in its lowest bits, a state.
func (v *vhdxLayout) parseBlock(b []byte, n int64) {
	const stateMask, isPresent = 7, 6
	e := binary.LittleEndian.Uint64(b)
	if off := toBytes(e>>20, 1<<20); e&stateMask == isPresent && off > v.lastBlock {
		v.lastBlock, v.lastEntry = off, n
	}
}

// needLastBlock runs when the sizes are known. After the entries for 2^23 sectors, the table has one for a bitmap.
func (v *vhdxLayout) needLastBlock() {
	if v.lastBlock == 0 || v.block == 0 || v.sector<<23 < v.block {
		return
	}
	perBitmap, count := v.sector<<23/v.block, divideUp(v.disk, v.block)
	if entries := count + (count-1)/perBitmap; v.lastEntry >= entries { // the disk does not use this block
		v.blocks.entries = entries
		v.findLastBlock()
		return
	}
	v.needBlock(v.lastBlock, v.block, v.disk-(v.lastEntry-v.lastEntry/(perBitmap+1))*v.block)
}
