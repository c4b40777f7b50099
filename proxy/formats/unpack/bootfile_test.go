package unpack

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/ulikunitz/xz/lzma"
)

func gz(t *testing.T, data []byte) []byte { return pack(t, data, packGzip) }

// withMagic returns data that has a magic number at an offset.
func withMagic(offset int, magic string) []byte {
	return slices.Concat(make([]byte, offset), []byte(magic), bytes.Repeat([]byte("data"), 300))
}

func TestKernelsAndRamdisksStayUnchanged(t *testing.T) {
	cpio, fileSystem := withMagic(0, "070701"), withMagic(1080, "\x53\xef")
	for name, file := range map[string][]byte{
		"ironic-python-agent.initramfs": gz(t, cpio),
		"large.gz":                      gz(t, append(cpio, compressible(8*HeadSize)...)),
		"two-archives.gz":               slices.Concat(gz(t, cpio), cpio),
		"plain":                         cpio,
		"with-microcode.img":            slices.Concat(cpio, gz(t, cpio)),
		"agent.img.xz":                  pack(t, cpio, packXz),
		"agent.zst":                     pack(t, cpio, packZstd),
		"agent.lzma":                    pack(t, cpio, func(w io.Writer) (io.WriteCloser, error) { return lzma.NewWriter(w) }),
		"agent.lz4":                     withMagic(0, "\x02\x21\x4c\x18\x00\x10\x00\x00\x73070701"),
		"agent.lzo":                     withMagic(0, "\x89LZO\x00\r\n\x1a\n header 070701"),
		"initrd.img-6.1.0-amd64":        gz(t, fileSystem),
		"ramdisk.img.gz":                gz(t, fileSystem),
		"initrd.lz":                     withMagic(0, "LZIP\x01"),
		"uefi.gz":                       gz(t, withMagic(0, "MZ")),
		"arm64.img":                     gz(t, withMagic(0x38, "ARM\x64")),
		"ppc64.gz":                      gz(t, withMagic(0, "\x7fELF")),
		"Image.lz4":                     withMagic(0, "\x04\x22\x4d\x18"),
		"deploy.kernel":                 gz(t, withMagic(0, "unknown")),
		"vmlinuz.gz":                    withMagic(510, "\x55\xaa\xeb\x6aHdrS"),
	} {
		expect(t, name, file, file, "")
		if v, err := Look(bytes.NewReader(file), Options{Name: name, Limits: testLimits}); err != nil || v != (Verdict{Format: "raw", IsBootFile: true}) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
}

func TestNameOfKernelDoesNotHideOtherContent(t *testing.T) {
	disk, partitioned := withMagic(0, "disk"), withMagic(510, "\x55\xaa")
	asTar := packTar(t, entry{"vmlinuz", withMagic(0, "MZ")}, entry{"disk.raw", partitioned})
	for name, c := range map[string]struct {
		file, want []byte
		refusal    string
	}{
		"ramdisk-test.raw.gz":   {file: gz(t, disk), want: disk},
		"new-kernel.img.gz":     {file: gz(t, disk), want: disk},
		"without-initrd.img.gz": {file: gz(t, partitioned), want: partitioned},
		"with-initrd.tar.gz":    {file: gz(t, asTar), want: partitioned},
		"kernel.7z":             {file: withMagic(0, "7z\xbc\xaf\x27\x1c"), refusal: "7z archive"},
		"vmlinuz":               {file: []byte("<html>404"), refusal: "web page"},
		"initrd.img":            {file: []byte{}, refusal: "is empty"},
	} {
		expect(t, name, c.file, c.want, c.refusal)
	}
}
