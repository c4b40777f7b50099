package chunk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// SegmentChunks is the number of chunks in a segment of a manifest. A segment has 64 KiB, and
// covers 8 GiB with chunks of 4 MiB.
const SegmentChunks = 2048

// Segment is a part of a manifest in its stored form: one Digest of 32 bytes for each chunk.
// The last segment of an object may be shorter than the others.
type Segment []byte

// NewSegment returns a segment of n unknown digests.
func NewSegment(n int) Segment {
	return bytes.Repeat(UnknownDigest[:], n)
}

// ParseSegment checks the length of a segment. seg is its number in an object with count
// chunks.
func ParseSegment(b []byte, seg, count int) (Segment, error) {
	want := min(SegmentChunks, count-seg*SegmentChunks)
	if want <= 0 || len(b) != want*len(Digest{}) {
		return nil, fmt.Errorf("manifest segment %d has %d bytes, expected %d", seg, len(b), max(want, 0)*len(Digest{}))
	}
	return Segment(b), nil
}

const checksumBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendChecksum returns the segment with a checksum (CRC-32C) at its end. The checksum
// distinguishes a damaged manifest from damaged chunks.
func (s Segment) AppendChecksum() []byte {
	b := append(make([]byte, 0, len(s)+checksumBytes), s...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(s, castagnoli))
}

// ParseChecksummedSegment is ParseSegment for the result of AppendChecksum. It returns
// ErrCorrupt if the checksum is wrong.
func ParseChecksummedSegment(b []byte, seg, count int) (Segment, error) {
	n := len(b) - checksumBytes
	//mutate:false proxy/images/hashing.TestDamagedManifestIsReplaced
	if n < 0 || crc32.Checksum(b[:n], castagnoli) != binary.LittleEndian.Uint32(b[n:]) {
		return nil, fmt.Errorf("manifest segment %d of %d bytes: %w", seg, len(b), ErrCorrupt)
	}
	return ParseSegment(b[:n], seg, count)
}

// ChunkCount returns the number of chunks in the segment.
func (s Segment) ChunkCount() int { return len(s) / len(Digest{}) }

// Digest returns the digest of the i-th chunk. zero is true for a chunk of zeros. known is
// false if the digest is not known.
func (s Segment) Digest(i int) (d Digest, zero, known bool) {
	copy(d[:], s[i*len(d):])
	return d, d == Digest{}, d.IsKnown()
}

// SetDigest sets the digest of the i-th chunk.
func (s Segment) SetDigest(i int, d Digest) { copy(s[i*len(d):], d[:]) }

// SetZero marks the i-th chunk as a chunk of zeros.
func (s Segment) SetZero(i int) { s.SetDigest(i, Digest{}) }

// IsComplete reports whether all digests are known.
func (s Segment) IsComplete() bool {
	for i := range s.ChunkCount() {
		if _, _, known := s.Digest(i); !known {
			return false
		}
	}
	return true
}
