package inspect

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

const (
	vmdkAtEnd        = math.MaxUint64 // the footer has the position of the grain directory
	vmdkFooterMarker = 3

	// minDescriptor is what QEMU reads of a descriptor, whatever the header says. It stops only at a zero byte.
	minDescriptor = 20 * sector
	// maxDescriptor is far more than the usual writers need.
	maxDescriptor = 128 << 10
)

// vmdkHeader is the part of the header that decides how the file is read. A stream has a footer of the same form,
// which replaces the header for a reader that can seek.
type vmdkHeader struct {
	version                           uint32
	capacity, grain, descAt, descSize uint64 // sectors
	tableEntries                      uint32
}

func parseVMDK(b []byte) (h vmdkHeader, directory uint64) {
	le := binary.LittleEndian
	return vmdkHeader{
		version: le.Uint32(b[4:]), capacity: le.Uint64(b[12:]), grain: le.Uint64(b[20:]),
		descAt: le.Uint64(b[28:]), descSize: le.Uint64(b[36:]), tableEntries: le.Uint32(b[44:]),
	}, le.Uint64(b[56:])
}

func isVMDK(b []byte) bool { return bytes.HasPrefix(b, []byte("KDMV")) }

func (i *Inspector) captureVMDK() {
	if !isVMDK(i.head.data) {
		return
	}
	h, _ := parseVMDK(i.head.data)
	if h.descAt == 1 && h.descSize <= maxDescriptor/sector {
		// One byte more than the descriptor has, to see it end.
		i.descriptor = i.captureRange(i.head, sector, max(minDescriptor, int(h.descSize)*sector+1), nil)
	}
}

func (i *Inspector) detectVMDK() (Result, bool) {
	b := i.head.bytes()
	r := Result{Format: "vmdk", VirtualSize: -1}
	switch {
	case bytes.HasPrefix(b, []byte("COWD")): // QEMU reads a parent's name from such a file too
		r.Problems = []Problem{{"descriptor", "the format of old ESX hosts is not allowed"}}
	case isVMDKText(b):
		r.Problems = []Problem{{"descriptor", "the data are in other files"}}
	case !isVMDK(b):
		return Result{}, false
	case len(b) < sector:
		r.Problems = truncatedHeader
	default:
		h, directory := parseVMDK(b)
		r.VirtualSize = diskBytes(h.capacity, sector)
		if reason := i.checkDescriptor(h); reason != "" {
			r.Problems = append(r.Problems, Problem{"descriptor", reason})
		}
		if directory == vmdkAtEnd {
			if reason := i.checkFooter(h); reason != "" {
				r.Problems = append(r.Problems, Problem{"footer", reason})
			}
		}
	}
	return r, true
}

// checkDescriptor returns why the descriptor is refused, or "".
func (i *Inspector) checkDescriptor(h vmdkHeader) string {
	switch {
	case h.version < 1 || h.version > 3:
		return "the version of the file is unknown"
	case h.capacity == 0:
		return "the disk has no size" // QEMU then reads the data from the files that the descriptor names
	case i.descriptor == nil:
		return "it is too large or not at its usual place"
	}
	return checkDescriptorText(i.descriptor.data, int(h.descSize)*sector)
}

// checkFooter returns why the footer is refused, or "". A reader that can seek uses it instead of the header.
func (i *Inspector) checkFooter(h vmdkHeader) string {
	b := i.tail.last(tailSize)
	if i.total < int64(sector+tailSize) || !isVMDK(b[sector:]) {
		return "there is none"
	}
	f, directory := parseVMDK(b[sector:])
	switch {
	case f != h:
		return "it differs from the header"
	case directory == vmdkAtEnd:
		return "it does not give the position of the grain directory"
	case binary.LittleEndian.Uint64(b[8:]) != vmdkFooterMarker<<32 || !isZero(b[16:sector]) || !isZero(b[2*sector:]):
		return "the markers around it are invalid"
	}
	return ""
}

func isZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// isVMDKText detects a descriptor that names the files with the data: it has a version after comments and empty
// lines, as for QEMU, or is a text with a createType, as for OpenStack.
func isVMDKText(head []byte) bool {
	text := strings.ToLower(string(head))
	if strings.HasPrefix(text, "# disk descriptorfile") || isText(head) && strings.Contains(text, `createtype="`) {
		return true
	}
	for line := range strings.Lines(string(head)) {
		text := strings.TrimRight(line, "\r\n")
		if strings.Trim(text, " ") == "" || strings.HasPrefix(text, "#") {
			continue
		}
		return text != line && (text == "version=1" || text == "version=2" || text == "version=3")
	}
	return false
}

// isText reports whether b has only printable ASCII characters and white space.
func isText(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c >= 0x7f || c < ' ' && (c < '\t' || c > '\r') })
}

// vmdkDescriptor holds the parsed lines of the text inside a VMDK.
type vmdkDescriptor struct {
	createType string // in lower case
	extents    int
}

// checkDescriptorText returns why the descriptor in b is refused, or "". It has at most size bytes; others follow in
// b. Each line must be understood, and all data be in this file.
func checkDescriptorText(b []byte, size int) string {
	end := bytes.IndexByte(b, 0)
	switch {
	case len(b) < size:
		return "the file ends within it"
	case end < 0 && len(b) > size, end > size:
		return "it has no end"
	case end < 0:
		end = size // and of the file
	}
	for _, c := range b[:end] {
		if c >= 0x80 {
			return "it is not plain text"
		}
	}
	text := strings.ToLower(string(b[:end]))
	if strings.Contains(text, "parentfilenamehint") { // QEMU finds it in comments too
		return "it names a parent"
	}
	var d vmdkDescriptor
	for line := range strings.SplitSeq(text, "\n") {
		if reason := d.parseLine(strings.TrimSpace(line)); reason != "" {
			return reason
		}
	}
	switch {
	case d.createType != `"monolithicsparse"` && d.createType != `"streamoptimized"`:
		return "its createType is neither monolithicSparse nor streamOptimized"
	case d.extents != 1:
		return "it has not exactly one extent"
	}
	return ""
}

// parseLine reads one line and returns why it is refused, or "".
func (d *vmdkDescriptor) parseLine(s string) string {
	if s == "" || s[0] == '#' || strings.HasPrefix(s, "ddb") {
		return ""
	}
	switch word, _, _ := strings.Cut(s, " "); word {
	case "rw", "rdonly", "noaccess":
		d.extents++
		return checkExtent(s)
	}
	key, value, ok := strings.Cut(s, "=")
	if !ok || strings.ContainsAny(key, " \t") {
		return "a line of it is not understood"
	}
	switch key {
	case "createtype":
		if d.createType != "" && d.createType != value {
			return "it has two createTypes"
		}
		d.createType = value
	case "parentcid":
		if strings.Trim(value, ` "`) != "ffffffff" {
			return "it has a parent"
		}
	}
	return ""
}

// checkExtent checks a line such as: RW 2048 SPARSE "name". The name is the file's own and must not be a path.
func checkExtent(s string) string {
	if strings.ContainsAny(s, `/\`) {
		return "an extent names a path"
	}
	if f := strings.Fields(s); len(f) < 4 || f[2] != "sparse" {
		return "an extent is not part of the file"
	}
	return ""
}
