package rawdisk

import (
	"encoding/binary"

	"glimpse/registry/image"
)

// Features that a reader must know, and other fields of the header. All numbers are big-endian.
const (
	featureDataFile   = 1 << 2
	featureZstd       = 1 << 3 // the header names the compression
	featureExtendedL2 = 1 << 4
	knownFeatures     = 1<<5 - 1

	headerV2 = 72
	headerV3 = 104

	maxL1Bytes = 32 << 20 // as in QEMU
)

// header describes a qcow2 file.
type header struct {
	version     uint32
	clusterBits uint
	size        int64 // of the disk
	l1          int64 // offset of the first table
	extendedL2  bool  // 16 bytes for each cluster, with the state of 32 subclusters
	zstd        bool  // else deflate
}

func (h *header) clusterSize() int64 { return 1 << h.clusterBits }

// l2Bits is the logarithm of the number of clusters in a second-level table.
func (h *header) l2Bits() uint {
	if h.extendedL2 {
		return h.clusterBits - 4
	}
	return h.clusterBits - 3
}

// damaged returns the error for a file that can't be read. detail is a fixed text.
func damaged(detail string) error {
	return image.Errorf(image.Unsupported, "The qcow2 image is damaged: %s. Check the original file with \"qemu-img check\", and upload it again.", detail)
}

// refused returns the error for a file that is correct, but can't be read on its own.
func refused(detail string) error {
	return image.Errorf(image.Unsupported, "The qcow2 image can't be read as a raw disk: %s. Convert the original file with \"qemu-img convert -O qcow2\", and upload the result as a new image.", detail)
}

// parseHeader parses the begin of a qcow2 file.
func parseHeader(b []byte) (h header, err error) {
	if len(b) < headerV2 {
		return h, damaged("its header is incomplete")
	}
	u32, u64 := binary.BigEndian.Uint32, binary.BigEndian.Uint64
	const sector = 512 // QEMU ignores an incomplete one at the end
	h = header{version: u32(b[4:]), size: int64(u64(b[24:]) &^ (sector - 1)), l1: int64(u64(b[40:]))}
	bits, l1Entries := u32(b[20:]), int64(u32(b[36:]))
	switch {
	case h.version != 2 && h.version != 3:
		return h, refused("its version is unknown")
	case u64(b[8:]) != 0:
		return h, refused("it has a backing file")
	case u32(b[32:]) != 0:
		return h, refused("it is encrypted")
	case bits < 9 || bits > 21:
		return h, damaged("its cluster size is invalid")
	case h.size < 0 || h.l1 < 0:
		return h, damaged("its size is invalid")
	}
	h.clusterBits = uint(bits)
	if h.version == 3 {
		if err := h.parseFeatures(b); err != nil {
			return h, err
		}
	}
	perEntry := h.l2Bits() + h.clusterBits // logarithm of the bytes of the disk for each entry of the first table
	needed := h.size >> perEntry
	if h.size&(1<<perEntry-1) != 0 {
		needed++
	}
	if h.l1&(h.clusterSize()-1) != 0 || needed > l1Entries || needed > maxL1Bytes/8 {
		return h, damaged("its first table is invalid")
	}
	return h, nil
}

func (h *header) parseFeatures(b []byte) error {
	if len(b) < headerV3 {
		return damaged("its header is incomplete")
	}
	features, length := binary.BigEndian.Uint64(b[72:]), binary.BigEndian.Uint32(b[100:])
	switch {
	case features&featureDataFile != 0:
		return refused("it has an external data file")
	case features&^knownFeatures != 0:
		return refused("it uses unknown features")
	case features&featureZstd != 0 && (length <= headerV3 || len(b) <= headerV3 || b[headerV3] != 1):
		return refused("its compression is unknown")
	}
	h.zstd = features&featureZstd != 0
	h.extendedL2 = features&featureExtendedL2 != 0
	if h.extendedL2 && h.clusterBits < 14 {
		return damaged("its cluster size is invalid")
	}
	return nil
}
