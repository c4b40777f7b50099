// Package holes describes the holes of a disk: blocks that have only zeros. Nodes send the description to hosts, so that
// nobody has to transfer, hash or store zeros.
//
// The encoded form has the lengths of runs of blocks, as varints: data, hole, data, and so on. The first length can be 0. A
// CRC-32C of 4 bytes follows, the highest first. So a hole needs a few bytes, whatever its size.
//
// Guarantee: a Map never calls a block a hole that its source has called data. The other way round is possible, because the
// memory has a limit: a Map with too many holes forgets the shortest ones.
package holes

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"
	"sort"
)

const (
	sumSize = 4
	// maxHoles limits the memory of a Map to 1 MiB.
	maxHoles = 1 << 17
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Runs encodes runs of blocks.
type Runs struct {
	encoded []byte
	n       uint32 // length of the current run
	isHole  bool
}

// Add appends blocks.
func (r *Runs) Add(n uint32, isHole bool) {
	if n > 0 && isHole != r.isHole {
		r.encoded = binary.AppendUvarint(r.encoded, uint64(r.n))
		r.n, r.isHole = 0, isHole
	}
	r.n += n
}

// Len returns the approximate number of encoded bytes.
func (r *Runs) Len() int { return len(r.encoded) }

// Encode returns the encoded form. No blocks can be added afterwards.
func (r *Runs) Encode() []byte {
	b := binary.AppendUvarint(r.encoded, uint64(r.n))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

type hole struct{ first, end uint32 }

// Map knows the holes of a disk. A nil Map knows none. After the last Append, it is safe for concurrent use.
type Map struct {
	holes []hole
	known uint32
	least uint32 // holes with fewer blocks are forgotten
}

// ErrInvalid reports that an encoded description is damaged, or that it is that of another disk.
var ErrInvalid = errors.New("invalid description of the holes of a disk")

// Append adds an encoded description of the blocks after Known. limit is the number of blocks of the disk. After an error,
// the Map is not valid.
func (m *Map) Append(encoded []byte, limit uint32) error {
	n := len(encoded) - sumSize
	//mutate:replace TestDamagedDescriptionIsRefused crc32.Checksum(encoded[:n], castagnoli) != binary.BigEndian.Uint32(encoded[n:]) => false
	if n <= 0 || crc32.Checksum(encoded[:n], castagnoli) != binary.BigEndian.Uint32(encoded[n:]) {
		return ErrInvalid
	}
	before := m.known
	isHole := false
	for b := encoded[:n]; len(b) > 0; isHole = !isHole {
		length, k := binary.Uvarint(b)
		if k <= 0 || length > uint64(limit-m.known) {
			return ErrInvalid
		}
		b = b[k:]
		if isHole && length > 0 {
			m.add(hole{m.known, m.known + uint32(length)})
		}
		m.known += uint32(length)
	}
	if m.known == before { // the caller would ask for ever
		return ErrInvalid
	}
	return nil
}

func (m *Map) add(h hole) {
	if k := len(m.holes) - 1; k >= 0 && m.holes[k].end == h.first { // the description was sent in several parts
		m.holes[k].end = h.end
		return
	}
	for len(m.holes) == maxHoles {
		m.least = max(2, 2*m.least)
		m.holes = slices.DeleteFunc(m.holes, func(h hole) bool { return h.end-h.first < m.least })
	}
	m.holes = append(m.holes, h)
}

// Known returns the number of blocks that are described.
func (m *Map) Known() uint32 { return m.known }

// Find reports whether a block is in a hole, and returns the end of this hole or the beginning of the next one. Without a
// next one, the end is math.MaxUint32.
func (m *Map) Find(block uint32) (end uint32, isHole bool) {
	if m == nil {
		return math.MaxUint32, false
	}
	i := sort.Search(len(m.holes), func(i int) bool { return m.holes[i].end > block })
	switch {
	case i == len(m.holes):
		return math.MaxUint32, false
	case m.holes[i].first <= block:
		return m.holes[i].end, true
	}
	return m.holes[i].first, false
}

// Begin returns the first block of the hole that a block is in.
func (m *Map) Begin(block uint32) uint32 {
	return m.holes[sort.Search(len(m.holes), func(i int) bool { return m.holes[i].end > block })].first
}

// Encode returns the encoded form of the whole Map.
func (m *Map) Encode() []byte {
	var r Runs
	next := uint32(0)
	for _, h := range m.holes {
		r.Add(h.first-next, false)
		r.Add(h.end-h.first, true)
		next = h.end
	}
	r.Add(m.known-next, false)
	return r.Encode()
}
