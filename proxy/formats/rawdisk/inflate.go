package rawdisk

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"strings"
)

// inflater decodes deflate (RFC 1951). The clusters of a qcow2 file are small, and are decoded as a whole. So the inflater needs no
// window and no state between calls, and takes half the time of package flate.
type inflater struct {
	in   []byte
	pos  int    // of the next byte that n does not count
	bits uint64 // the next bits of the input, lowest first; zeros follow the end of the input
	n    int    // number of bits before pos

	fixed     bool // the codes are those of fixedLengths
	literals  [1<<literalBits + maxSymbols/2<<(maxCode-literalBits)]code
	distances [1<<distanceBits + maxDistances/2<<(maxCode-distanceBits)]code
}

const (
	maxCode      = 15 // bits of a code
	maxSymbols   = 288
	maxDistances = 32
	// The first table has all codes with this number of bits. Longer codes are in a second table for their first bits.
	literalBits  = 11
	distanceBits = 8
)

// code is an entry of a table: the bits of the code with its extra bits (8 bits), the bits of the code (4), the kind (4), and a
// literal, or the lowest length or distance (16). An invalid code has the length or distance 0. An entry for a second table has the
// number of its further bits, and its place.
type code uint32

const (
	isLiteral code = 1 << (12 + iota)
	isEnd
	isTable
)

var errDeflate = errors.New("invalid deflate data")

// symbols and distanceSymbols have the entries without the bits of the codes.
var (
	symbols         [maxSymbols]code
	distanceSymbols [maxDistances]code
	// lengthOrder is the order in which a block has the lengths of the codes for lengths.
	lengthOrder = [19]byte{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}
	// fixedLengths has the lengths of the codes in a block that does not contain them.
	fixedLengths = []byte(strings.Repeat("\x08", 144) + strings.Repeat("\x09", 112) + strings.Repeat("\x07", 24) + strings.Repeat("\x08", 8) + strings.Repeat("\x05", maxDistances))
)

func init() {
	for i := range 256 {
		symbols[i] = code(i)<<16 | isLiteral
	}
	symbols[256] = isEnd
	for i, base := 257, code(3); i < 285; i++ {
		extra := code(max(0, i-261) / 4)
		symbols[i] = base<<16 | extra
		base += 1 << extra
	}
	symbols[285] = 258 << 16
	for i, base := 0, code(1); i < 30; i++ {
		extra := code(max(0, i-2) / 2)
		distanceSymbols[i] = base<<16 | extra
		base += 1 << extra
	}
}

// inflate fills p with the decoded data. It ignores further data.
func (f *inflater) inflate(p, from []byte) error {
	f.in, f.pos, f.bits, f.n = from, 0, 0, 0
	defer func() { f.in = nil }()
	for done := 0; done < len(p); {
		f.refill()
		last, kind := f.take(1), f.take(2)
		var err error
		switch kind {
		case 0:
			done, err = f.copyStored(p, done)
		case 1:
			if !f.fixed { // a hostile cluster can have a million blocks
				f.fixed = f.setCodes(fixedLengths, maxSymbols)
			}
			done, err = f.decode(p, done)
		case 2:
			f.fixed = false
			if err = f.readCodes(); err == nil {
				done, err = f.decode(p, done)
			}
		default:
			err = errDeflate
		}
		if err != nil || f.isAfterEnd() || last == 1 && done < len(p) {
			return errDeflate
		}
	}
	return nil
}

// refill counts at least 56 bits in n. All 64 bits are valid afterwards.
func (f *inflater) refill() {
	f.bits |= f.wordAt(f.pos) << (f.n & 63)
	f.pos += (63 - f.n) >> 3
	f.n |= 56
}

// wordAt returns 8 bytes of the input.
func (f *inflater) wordAt(pos int) (word uint64) {
	if pos+8 <= len(f.in) {
		return binary.LittleEndian.Uint64(f.in[pos : pos+8])
	}
	for i := len(f.in) - 1; i >= pos; i-- {
		word = word<<8 | uint64(f.in[i])
	}
	return word
}

// isAfterEnd reports whether more bits were taken than the input has.
func (f *inflater) isAfterEnd() bool { return f.pos*8-f.n > len(f.in)*8 }

func (f *inflater) take(n int) int {
	v := f.bits & (1<<n - 1)
	f.bits >>= n
	f.n -= n
	return int(v)
}

// copyStored copies a block that is not compressed.
func (f *inflater) copyStored(p []byte, done int) (int, error) {
	f.take(f.n & 7)
	at := f.pos - f.n/8 + 4
	if at > len(f.in) || binary.LittleEndian.Uint16(f.in[at-4:]) != ^binary.LittleEndian.Uint16(f.in[at-2:]) {
		return 0, errDeflate
	}
	f.pos, f.bits, f.n = min(at+int(binary.LittleEndian.Uint16(f.in[at-4:])), len(f.in)), 0, 0
	return done + copy(p[done:], f.in[at:f.pos]), nil
}

// readCodes reads the codes of a block.
func (f *inflater) readCodes() error {
	literals, distances, count := f.take(5)+257, f.take(5)+1, f.take(4)+4
	var lengths [maxSymbols + maxDistances]byte
	for _, i := range lengthOrder[:count] {
		f.refill()
		lengths[i] = byte(f.take(3))
	}
	var values [19]code
	for i := range values {
		values[i] = code(i) << 16
	}
	const lengthBits = 7
	if !setCodes(f.distances[:], lengthBits, lengths[:19], values[:]) {
		return errDeflate
	}
	clear(lengths[:19])
	for i := 0; i < literals+distances; {
		f.refill()
		c := f.distances[f.bits&(1<<lengthBits-1)]
		f.take(int(c & 63))
		length, repeat := byte(c>>16), 1
		switch length {
		case 16:
			if i == 0 {
				return errDeflate
			}
			length, repeat = lengths[i-1], 3+f.take(2)
		case 17:
			length, repeat = 0, 3+f.take(3)
		case 18:
			length, repeat = 0, 11+f.take(7)
		}
		if c&63 == 0 || i+repeat > literals+distances {
			return errDeflate
		}
		for ; repeat > 0; repeat-- {
			lengths[i] = length
			i++
		}
	}
	if literals > 286 || distances > 30 || !f.setCodes(lengths[:literals+distances], literals) {
		return errDeflate
	}
	return nil
}

// setCodes sets the codes of a block. The lengths of those for literals come first.
func (f *inflater) setCodes(lengths []byte, literals int) bool {
	return setCodes(f.literals[:], literalBits, lengths[:literals], symbols[:]) &&
		setCodes(f.distances[:], distanceBits, lengths[literals:], distanceSymbols[:])
}

// setCodes fills a table for codes with these lengths. It reports whether they are valid.
func setCodes(table []code, first int, lengths []byte, symbols []code) bool {
	var count, next [maxCode + 2]int
	longest := 0
	for _, n := range lengths {
		count[n]++
		longest = max(longest, int(n))
	}
	count[0] = 0
	for n := 1; n <= maxCode; n++ {
		next[n+1] = (next[n] + count[n]) << 1
	}
	clear(table[:1<<first])
	if longest == 0 {
		return true // the block uses none
	}
	if used := next[longest] + count[longest]; used != 1<<longest && (used != 1 || longest != 1) {
		return false
	}
	free := 1 << first
	for i, length := range lengths {
		if length == 0 {
			continue
		}
		n := int(length)
		at := int(bits.Reverse16(uint16(next[n])) >> (16 - n))
		next[n]++
		c := symbols[i] + code(n)<<8 + code(n)
		if n <= first {
			for ; at < 1<<first; at += 1 << n {
				table[at] = c
			}
			continue
		}
		to := &table[at&(1<<first-1)]
		if *to == 0 {
			*to = code(free)<<16 | isTable | code(longest-first)
			free += 1 << (longest - first)
		}
		second := table[*to>>16:][:1<<(longest-first)]
		for at >>= first; at < len(second); at += 1 << (n - first) {
			second[at] = c
		}
	}
	return true
}

// decode decodes a block with the current codes. done is the number of bytes that p has already.
func (f *inflater) decode(p []byte, done int) (int, error) {
	f.refill()
	in, n, pos := f.bits, f.n, f.pos // local variables stay in registers
	for done < len(p) {
		// A round takes at most 48 bits, so the next code is known before the refill, and need not wait for it.
		c := f.findLiteral(in)
		in |= f.wordAt(pos) << (n & 63)
		pos += (63 - n) >> 3
		n |= 56
		before := in
		in >>= c & 63
		n -= int(c & 63)
		if c&isLiteral != 0 {
			p[done] = byte(c >> 16)
			done++
			if c = f.literals[in&(1<<literalBits-1)]; c&isLiteral != 0 && done < len(p) { // literals come in runs
				in >>= c & 63
				n -= int(c & 63)
				p[done] = byte(c >> 16)
				done++
			}
			continue
		}
		if c&isEnd != 0 {
			break
		}
		length := c.value(before)
		if c = f.distances[in&(1<<distanceBits-1)]; c&isTable != 0 {
			c = f.distances[c>>16+code(in>>distanceBits)&(1<<(c&63)-1)]
		}
		distance := c.value(in)
		in >>= c & 63
		n -= int(c & 63)
		if length == 0 || distance == 0 || distance > done {
			return 0, errDeflate
		}
		if length <= 16 && distance >= length && done+16 <= len(p) { // the usual case needs no loop
			*(*[16]byte)(p[done : done+16]) = [16]byte(p[done-distance : done-distance+16])
			done += length
			continue
		}
		done = repeat(p, done, distance, length)
	}
	f.bits, f.n, f.pos = in, n, pos
	return done, nil
}

// findLiteral returns the entry for the next literal or length.
func (f *inflater) findLiteral(in uint64) code {
	c := f.literals[in&(1<<literalBits-1)]
	if c&isTable != 0 {
		c = f.literals[c>>16+code(in>>literalBits)&(1<<(c&63)-1)]
	}
	return c
}

// value returns the length or distance that begins with the code c.
func (c code) value(in uint64) int {
	return int(c>>16) + int(in&(1<<(c&63)-1)>>(c>>8&15))
}

// repeat copies length bytes from a distance before them. The two ranges can overlap.
func repeat(p []byte, done, distance, length int) int {
	from, end := done-distance, min(done+length, len(p))
	if distance >= 8 && end+8 <= len(p) { // the next bytes are overwritten later
		for ; done < end; done, from = done+8, from+8 {
			binary.LittleEndian.PutUint64(p[done:], binary.LittleEndian.Uint64(p[from:]))
		}
		return end
	}
	for done < end {
		done += copy(p[done:end], p[from:done])
	}
	return end
}
