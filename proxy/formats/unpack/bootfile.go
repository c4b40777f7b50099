package unpack

import (
	"bytes"
	"regexp"
	"slices"
)

// bootMagics are the starts of ramdisks and kernels.
var bootMagics = []struct {
	offset int
	magic  string
}{
	{0, cpioMagic},
	{0, "MZ"},                  // kernel for UEFI
	{0, "\x7fELF"},             // vmlinux
	{0, "\x27\x05\x19\x56"},    // kernel or ramdisk for U-Boot
	{0x24, "\x18\x28\x6f\x01"}, // zImage of ARM
	{0x38, "ARM\x64"},
	{0x38, "RSC\x05"},
	{0x202, "HdrS"}, // bzImage of x86
	{0x10008, "S390EP"},
}

var (
	// bootName matches the usual names of ramdisks and kernels.
	bootName = regexp.MustCompile(`(?i)initrd|initram|ramdisk|\bcpio\b|vmlinu[xz]|\b(bz|z|u)image\b`)
	// kernelName matches names that disks have too, but with the ending of a disk.
	kernelName = regexp.MustCompile(`(?i:kernel)|^linux(\.\w+)?$|^Image\b`)
)

// isBootFile reports whether a file is a kernel or a ramdisk. content is its start without the compression. The content decides.
// The name counts if the content is unknown, as that of a ramdisk with a file system is.
func (o Options) isBootFile(name string, content []byte) bool {
	if o.Format == "aki" || o.Format == "ari" || hasMagic(content, 0, cpioMagic) {
		return true
	}
	ending := endingOf(nameOfContent(name))
	if format, _ := DetectFormat(content); format != "raw" || slices.Contains(formatEndings, ending) || kindOf(content).hasFiles {
		return false
	}
	for _, b := range bootMagics {
		if hasMagic(content, b.offset, b.magic) {
			return true
		}
	}
	return !hasPartitions(content) && (bootName.MatchString(name) || kernelName.MatchString(name) && !slices.Contains(diskEndings, ending))
}

func hasPartitions(head []byte) bool { return hasMagic(head, 510, "\x55\xaa") }

// visibleContent returns the start of a ramdisk in a format that stores its first bytes unchanged, or else the head.
func visibleContent(head []byte, k kind) []byte {
	if i := bytes.Index(head[:min(len(head), 512)], []byte(cpioMagic)); i >= 0 && (k.name == "lz4" || k.name == "lzop") {
		return head[i:]
	}
	return head
}
