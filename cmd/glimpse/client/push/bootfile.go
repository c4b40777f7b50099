package push

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/ulikunitz/xz/lzma"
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

const (
	cpioMagic = "07070"
	lzmaMagic = "\x5d\x00\x00"
	// legacyLZ4Magic begins the form of lz4 that Linux reads.
	legacyLZ4Magic = "\x02\x21\x4c\x18"
	// maxDictionary is the memory for a look into a file of lzma -9.
	maxDictionary = 64 << 20
)

var (
	// bootName matches the usual names of ramdisks and kernels.
	bootName = regexp.MustCompile(`(?i)initrd|initram|ramdisk|\bcpio\b|vmlinu[xz]|\b(bz|z|u)image\b`)
	// kernelName matches names that disks have too, but with the ending of a disk.
	kernelName = regexp.MustCompile(`(?i:kernel)|^linux(\.\w+)?$|^Image\b`)
	// archivesOfFiles can contain a kernel, but are none.
	archivesOfFiles = []string{"tar", "zip", "7z", "rar"}
)

// isBootFile reports whether the file is a kernel or a ramdisk. Boot loaders and kernels unpack these files themselves, and
// a ramdisk can consist of several archives. The content decides. The name counts if the content is unknown, as that of a
// ramdisk with a file system is.
func (r *Request) isBootFile(ctx context.Context, f localFile) bool {
	start := f.peek(ctx)
	if format := r.Attributes["disk_format"]; format == "aki" || format == "ari" || hasMagic(start, 0, cpioMagic) {
		return true
	}
	content := localFile{SectionReader: io.NewSectionReader(bytes.NewReader(start), 0, int64(len(start)))}
	ending := endingOf(nameOfContent(f.name))
	if format, _ := DetectFormat(content, content.Size()); format != "raw" || slices.Contains(diskFormatEndings, ending) {
		return false
	}
	if a := content.archiveFormat(); a != nil && slices.Contains(archivesOfFiles, a.name) {
		return false
	}
	for _, b := range bootMagics {
		if hasMagic(start, b.offset, b.magic) {
			return true
		}
	}
	hasPartitions := hasMagic(start, 510, "\x55\xaa")
	return !hasPartitions && (bootName.MatchString(f.name) || kernelName.MatchString(f.name) && !slices.Contains(diskEndings, ending))
}

func hasMagic(data []byte, offset int, magic string) bool {
	return len(data) > offset && bytes.HasPrefix(data[offset:], []byte(magic))
}

// peek returns the start of the file without its compression, as far as push can read it. Errors show when all data is read.
func (f localFile) peek(ctx context.Context) []byte {
	var content io.Reader = f.reader()
	var err error
	head, format := f.head(), cmp.Or(f.archiveFormat(), &archiveFormat{})
	switch {
	case strings.HasPrefix(head, lzmaMagic):
		content, err = lzma.ReaderConfig{DictCap: maxDictionary}.NewReader(content)
	case format.open != nil && !slices.Contains(archivesOfFiles, format.name):
		content, _, err = format.open(ctx, f)
	case format.name == "lz4", format.name == "lzop", strings.HasPrefix(head, legacyLZ4Magic):
		if i := strings.Index(head, cpioMagic); i >= 0 { // these formats store their first bytes unchanged
			return []byte(head[i:])
		}
	}
	if err != nil {
		return nil
	}
	start, _ := io.ReadAll(io.LimitReader(content, formatHeaderSize))
	return start
}
