package unpack

import (
	"archive/tar"
	"bufio"
	"bytes"
	"io"
	"slices"
)

// kind is a format of files from which no guest boots. The zero value stands for all other files.
type kind struct {
	name    string
	matches func(head []byte) bool
	// At most one of these two functions is set. Without any, Glimpse can't unpack the format.
	decompress func(u *unpacker, archive *bufio.Reader) (io.Reader, error)
	list       func(archive *bufio.Reader) memberReader

	hasFiles  bool // the format can contain a kernel, but is none
	hasNoDisk bool // unpacking would not help
	isPackage bool // installers read the format, so users store it as it is
	isCommon  bool // Decompress removes it
}

const (
	zstdMagic = "\x28\xb5\x2f\xfd"
	cpioMagic = "07070"
)

// kinds has only marks that are too long to appear in a disk by chance.
var kinds = []kind{
	{name: "gzip", matches: startsWith("\x1f\x8b\x08"), decompress: openGzip, isCommon: true},
	{name: "xz", matches: startsWith("\xfd7zXZ\x00"), decompress: openXz, isCommon: true},
	{name: "zstd", matches: startsWith(zstdMagic), decompress: openZstd, isCommon: true},
	{name: "zstd", matches: isSkippableFrame, decompress: openZstd},
	{name: "bzip2", matches: isBzip2, decompress: openBzip2},
	{name: "zip", matches: startsWith("PK\x03\x04"), list: listZip, hasFiles: true, isCommon: true},
	{name: "tar", matches: isTar, list: listTar, hasFiles: true},
	{name: "lzma", matches: isLzma, decompress: openLzma},

	{name: "lz4", matches: startsWith("\x04\x22\x4d\x18", "\x02\x21\x4c\x18")},
	{name: "lzip", matches: startsWith("LZIP\x01")},
	{name: "lzop", matches: startsWith("\x89LZO\x00")},
	{name: "Unix compress", matches: startsWith("\x1f\x9d\x90")},
	{name: "Proxmox VMA", matches: startsWith("VMA\x00\x00\x00\x00\x01"), hasFiles: true},
	{name: "sparse Android", matches: startsWith("\x3a\xff\x26\xed\x01\x00"), hasFiles: true},
	{name: "split zip", matches: startsWith("PK\x07\x08PK", "PK00PK"), hasFiles: true},
	{name: "7z", matches: startsWith("7z\xbc\xaf\x27\x1c"), hasFiles: true},
	{name: "rar", matches: startsWith("Rar!\x1a\x07"), hasFiles: true},
	{name: "cab", matches: startsWith("MSCF\x00\x00\x00\x00"), hasFiles: true, isPackage: true},
	{name: "WIM", matches: startsWith("MSWIM\x00\x00\x00"), hasFiles: true, isPackage: true},
	{name: "xar", matches: startsWith("xar!\x00\x1c"), hasFiles: true, isPackage: true},
	{name: "deb or ar", matches: startsWith("!<arch>\n"), hasFiles: true, isPackage: true},
	{name: "RPM", matches: startsWith("\xed\xab\xee\xdb"), hasFiles: true, isPackage: true},
	{name: "LHA", matches: func(h []byte) bool { return hasMagic(h, 2, "-lh") && hasMagic(h, 6, "-") }, hasFiles: true},

	{name: "an empty zip archive", matches: startsWith("PK\x05\x06\x00\x00"), hasNoDisk: true},
	{name: "a torrent file", matches: torrent.Match, hasNoDisk: true},
	{name: "a PDF document", matches: startsWith("%PDF-"), hasNoDisk: true},
	{name: "a picture", matches: startsWith("\x89PNG\r\n", "GIF89a", "\xff\xd8\xff\xe0\x00\x10JFIF"), hasNoDisk: true},
	{name: "a resource fork of macOS", matches: startsWith("\x00\x05\x16\x07\x00\x02"), hasNoDisk: true},
}

func kindOf(head []byte) kind {
	for _, k := range kinds {
		if k.matches(head) {
			return k
		}
	}
	return kind{}
}

func (k kind) isArchive() bool { return k.name != "" && !k.hasNoDisk }

func hasMagic(data []byte, offset int, magic string) bool {
	return len(data) > offset && bytes.HasPrefix(data[offset:], []byte(magic))
}

func startsWith(magics ...string) func([]byte) bool {
	return func(head []byte) bool {
		return slices.ContainsFunc(magics, func(magic string) bool { return hasMagic(head, 0, magic) })
	}
}

// isSkippableFrame detects the files of pzstd, which writes the size of each frame before it.
func isSkippableFrame(head []byte) bool { return hasMagic(head, 1, "\x2a\x4d\x18") && head[0]>>4 == 5 }

func isBzip2(head []byte) bool {
	const block, end = "1AY&SY", "\x17rE8P\x90"
	return hasMagic(head, 0, "BZh") && (hasMagic(head, 4, block) || hasMagic(head, 4, end))
}

// isLzma looks for the usual parameters, and a size that is unknown or possible. The format has no mark.
func isLzma(head []byte) bool {
	return hasMagic(head, 0, "\x5d\x00\x00") && (hasMagic(head, 11, "\xff\xff\x00") || hasMagic(head, 11, "\x00\x00\x00")) &&
		!hasMagic(head, 3, "\x00\x00")
}

// isTar also detects the oldest format, which has a checksum but no mark.
func isTar(head []byte) bool {
	if hasMagic(head, 257, "ustar") {
		return true
	}
	_, err := tar.NewReader(bytes.NewReader(head)).Next()
	return err == nil
}
