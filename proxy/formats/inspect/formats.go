package inspect

import (
	"bytes"
	"encoding/binary"
	"math"
)

// The header of qcow2 is big-endian: magic, version (4), offset of the backing
// file's name (8), size of the disk (24), and the incompatible features (72).
const (
	qcow2DataFile = 1 << 2 // the data are in another file
	// qcow2Allowed are the features dirty, corrupt, external data file and compression
	// type. Extended L2 entries (bit 4) are refused, because Nova and Cinder refuse them.
	qcow2Allowed = 1<<4 - 1
)

func (i *Inspector) detectQCOW2() (Result, bool) {
	h := i.head.bytes()
	if !bytes.HasPrefix(h, []byte("QFI\xfb")) {
		return Result{}, false
	}
	r := Result{Format: "qcow2", VirtualSize: -1}
	if len(h) < sector {
		r.Problems = truncatedHeader
		return r, true
	}
	r.VirtualSize = diskBytes(binary.BigEndian.Uint64(h[24:]), 1)
	r.Problems = checkQcow2(h)
	return r, true
}

func checkQcow2(h []byte) (problems []Problem) {
	if binary.BigEndian.Uint64(h[8:]) != 0 {
		problems = append(problems, Problem{"backing_file", `the image has a backing file; "qemu-img convert -O qcow2" includes its data`})
	}
	// Version 2 has no features: a header extension may be here. Nova's check reads the
	// data file bit all the same, and an image must not be accepted here and refused there.
	features := binary.BigEndian.Uint64(h[72:])
	if features&qcow2DataFile != 0 {
		problems = append(problems, Problem{"data_file", "the image has an external data file"})
	}
	switch version := binary.BigEndian.Uint32(h[4:]); {
	case version != 2 && version != 3:
		problems = append(problems, Problem{"unknown_features", "the version is neither 2 nor 3"})
	case version == 3 && features&^qcow2Allowed != 0:
		problems = append(problems, Problem{"unknown_features", "the image uses features that compute hosts refuse, such as extended L2 entries"})
	}
	return problems
}

// detectQED detects QED so that it can be refused: QEMU no longer maintains this format.
func (i *Inspector) detectQED() (Result, bool) {
	ok := bytes.HasPrefix(i.head.bytes(), []byte("QED\x00"))
	return Result{Format: "qed", VirtualSize: -1, Problems: []Problem{{"banned", "this format is not allowed"}}}, ok
}

// The volume descriptors of ISO 9660 follow a system area of 16 sectors of 2 KiB.
const (
	isoOffset  = 32 << 10
	isoSize    = 2 << 10
	isoPrimary = 1
)

// detectISO finds ISO 9660, and UDF where its mark comes first.
func (i *Inspector) detectISO() (Result, bool) {
	d := i.volume.bytes()
	if len(d) < isoSize {
		return Result{}, false
	}
	mark := d[1:6]
	if !bytes.Equal(mark, []byte("CD001")) && !bytes.Equal(mark, []byte("NSR02")) && !bytes.Equal(mark, []byte("NSR03")) {
		return Result{}, false
	}
	r := Result{Format: "iso", VirtualSize: -1}
	if d[0] == isoPrimary {
		blocks, block := binary.LittleEndian.Uint32(d[80:]), binary.LittleEndian.Uint16(d[128:])
		r.VirtualSize = diskBytes(uint64(blocks), uint64(block))
	}
	return r, true
}

// The header of LUKS version 1 is big-endian: magic, version (6), start of the data in sectors (104), key slots.
const luksHeader = 592

func (i *Inspector) detectLUKS() (Result, bool) {
	h := i.head.bytes()
	if !bytes.HasPrefix(h, []byte("LUKS\xba\xbe")) {
		return Result{}, false
	}
	r := Result{Format: "luks", VirtualSize: -1}
	switch {
	case i.total < luksHeader:
		r.Problems = truncatedHeader
	case binary.BigEndian.Uint16(h[6:]) != 1:
		r.Problems = []Problem{{"version", "only LUKS version 1 is allowed"}}
	default:
		if start := int64(binary.BigEndian.Uint32(h[104:])) * sector; start <= i.total {
			r.VirtualSize = i.total - start
		}
	}
	return r, true
}

const vdiMagic = 0xbeda107f

// detectVDI has its magic number behind a line of text (0x40) and the size of the disk at 0x170, little-endian.
func (i *Inspector) detectVDI() (Result, bool) {
	h := i.head.bytes()
	if len(h) < sector || binary.LittleEndian.Uint32(h[0x40:]) != vdiMagic {
		return Result{}, false
	}
	return Result{Format: "vdi", VirtualSize: diskBytes(binary.LittleEndian.Uint64(h[0x170:]), 1)}, true
}

// detectVHD detects a dynamic VHD, which begins with a copy of its footer: "conectix", and the size of the disk (48),
// big-endian. One of fixed size is a raw disk with a footer, also for OpenStack.
func (i *Inspector) detectVHD() (Result, bool) {
	h := i.head.bytes()
	switch {
	case !bytes.HasPrefix(h, []byte("conectix")):
		return Result{}, false
	case len(h) < sector:
		return Result{Format: "vhd", VirtualSize: -1, Problems: truncatedHeader}, true
	}
	return Result{Format: "vhd", VirtualSize: diskBytes(binary.BigEndian.Uint64(h[48:]), 1)}, true
}

// A partition table has four entries of 16 bytes at offset 446, before the signature 55 AA: boot flag, first CHS
// address, type, last CHS address, first LBA, number of sectors.
const (
	mbrTable      = 446
	mbrEntries    = 4
	mbrEntrySize  = 16
	mbrMark       = 510
	mbrProtective = 0xee // the single entry that protects a GUID partition table
)

// detectGPT detects a partition table of either kind.
func (i *Inspector) detectGPT() (Result, bool) {
	h := i.head.bytes()
	if len(h) < sector || h[mbrMark] != 0x55 || h[mbrMark+1] != 0xaa || isFAT(h) {
		return Result{}, false
	}
	r := Result{Format: "gpt", VirtualSize: i.total}
	if reason := checkMBR(h); reason != "" {
		r.Problems = []Problem{{"mbr", reason}}
	}
	return r, true
}

// isFAT reports whether the sector begins a FAT file system on a fixed disk, which has the same signature. Like
// Nova's check, it excludes no other file system.
func isFAT(h []byte) bool {
	const tables, media = 0x10, 0x15
	return h[tables] == 2 && h[media] == 0xf8
}

// checkMBR returns why the partition table is refused, or "". A protective entry must
// be the first and only one, and must have the addresses that the UEFI standard gives.
func checkMBR(h []byte) string {
	var used, protective int
	for n := range mbrEntries {
		e := h[mbrTable+n*mbrEntrySize:][:mbrEntrySize]
		if e[0] != 0 && e[0] != 0x80 {
			return "a partition has an invalid boot flag"
		}
		if e[4] != 0 {
			used++
		}
		if e[4] != mbrProtective {
			continue
		}
		protective++
		switch {
		case !bytes.Equal(e[1:4], []byte{0, 2, 0}):
			return "the protective partition has a wrong first CHS address"
		case binary.LittleEndian.Uint32(e[8:]) != 1:
			return "the protective partition has a wrong first LBA"
		case n > 0:
			return "the protective partition is not the first one"
		}
	}
	switch {
	case used == 0:
		return "there is no partition"
	case protective > 0 && used > 1:
		return "there are partitions besides the protective one"
	}
	return ""
}

// VHDX is little-endian. A table at 192 KiB has the place of the metadata region, whose table has the place of the
// disk's size. Both have at most 2047 entries of 32 bytes.
const (
	vhdxRegions   = 192 << 10
	vhdxTableSize = 64 << 10
	vhdxEntrySize = 32
	vhdxEntries   = vhdxTableSize/vhdxEntrySize - 1

	// The ids of the metadata region (8b7ca206-4790-4b9a-b8fe-575f050f886e) and
	// of the size of the disk (2fa54224-cd1b-4876-b211-5dbed83bf4b8) as stored.
	vhdxMetadataID = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	vhdxDiskSizeID = "\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8"
)

func (i *Inspector) isVHDX() bool { return bytes.HasPrefix(i.head.bytes(), []byte("vhdxfile")) }

func (i *Inspector) captureVHDX() {
	if i.isVHDX() {
		i.regions = i.captureRange(i.head, vhdxRegions, vhdxTableSize, i.captureMetadataTable)
	}
}

func (i *Inspector) captureMetadataTable() {
	t := i.regions.data
	if !bytes.HasPrefix(t, []byte("regi")) {
		return
	}
	e := vhdxEntry(t[16:], binary.LittleEndian.Uint32(t[8:]), vhdxMetadataID)
	if e == nil {
		return
	}
	if off := binary.LittleEndian.Uint64(e[16:]); off < math.MaxInt64/2 {
		i.metadata = i.captureRange(i.regions, int64(off), vhdxTableSize, i.captureDiskSize)
	}
}

func (i *Inspector) captureDiskSize() {
	t := i.metadata.data
	if !bytes.HasPrefix(t, []byte("metadata")) {
		return
	}
	e := vhdxEntry(t[32:], uint32(binary.LittleEndian.Uint16(t[10:])), vhdxDiskSizeID)
	if e != nil && binary.LittleEndian.Uint32(e[20:]) == 8 {
		i.diskSize = i.captureRange(i.metadata, i.metadata.off+int64(binary.LittleEndian.Uint32(e[16:])), 8, nil)
	}
}

// vhdxEntry finds an entry by its id; nil if there's none.
func vhdxEntry(entries []byte, count uint32, id string) []byte {
	for n := range min(count, vhdxEntries) {
		if e := entries[n*vhdxEntrySize:][:vhdxEntrySize]; string(e[:16]) == id {
			return e
		}
	}
	return nil
}

func (i *Inspector) detectVHDX() (Result, bool) {
	if !i.isVHDX() {
		return Result{}, false
	}
	if !i.diskSize.isComplete() {
		return Result{Format: "vhdx", VirtualSize: -1, Problems: []Problem{{"incomplete", "the size of the disk can't be found"}}}, true
	}
	return Result{Format: "vhdx", VirtualSize: diskBytes(binary.LittleEndian.Uint64(i.diskSize.data), 1)}, true
}
