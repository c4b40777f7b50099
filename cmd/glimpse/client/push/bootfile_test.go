package push

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
	"github.com/ulikunitz/xz/lzma"
)

// withMagic returns data that has a magic number at an offset.
func withMagic(offset int, magic string) []byte {
	return slices.Concat(make([]byte, offset), []byte(magic), bytes.Repeat([]byte("data"), 300))
}

func TestKernelsAndRamdisksArriveUnchanged(t *testing.T) {
	cpio, fileSystem := withMagic(0, "070701"), withMagic(1080, "\x53\xef")
	for name, file := range map[string][]byte{
		"ironic-python-agent.initramfs": packGzip(t, cpio),
		"plain":                         cpio,
		"with-microcode.img":            slices.Concat(cpio, packGzip(t, cpio)),
		"agent.img.xz":                  compress(t, cpio, xz.NewWriter),
		"agent.zst":                     compress(t, cpio, func(w io.Writer) (*zstd.Encoder, error) { return zstd.NewWriter(w) }),
		"agent.lzma":                    compress(t, cpio, lzma.NewWriter),
		"agent.lz4":                     withMagic(0, legacyLZ4Magic+"\x00\x10\x00\x00\x73070701"),
		"agent.lzo":                     withMagic(0, "\x89LZO\x00\r\n\x1a\n header 070701"),
		"initrd.img-6.1.0-amd64":        packGzip(t, fileSystem),
		"ramdisk.img.gz":                packGzip(t, fileSystem),
		"initrd.lz":                     withMagic(0, "LZIP\x01"),
		"uefi.gz":                       packGzip(t, withMagic(0, "MZ")),
		"arm64.img":                     packGzip(t, withMagic(0x38, "ARM\x64")),
		"ppc64.gz":                      packGzip(t, withMagic(0, "\x7fELF")),
		"Image.lz4":                     withMagic(0, "\x04\x22\x4d\x18"),
		"deploy.kernel":                 packGzip(t, withMagic(0, "unknown")),
		"vmlinuz.gz":                    withMagic(510, "\x55\xaa\xeb\x6aHdrS"),
	} {
		mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file) }))
		s := newService(t, nil, bytes.Clone)
		for _, url := range []string{"", mirror.URL} {
			r := s.newRequest(t, name, file)
			if r.URL = url; url != "" { // the service can't compare the hash, so this machine downloads the file
				r.File, r.Expected, r.Attributes = nil, hashOf(file), map[string]any{"disk_format": "raw", "container_format": "bare"}
			}
			if result, err := r.Do(t.Context()); err != nil || result.Unpacked || !bytes.Equal(s.data[result.Image.ID], file) {
				t.Errorf("%s %s: the service has %d of %d bytes: %v", name, url, len(s.data[result.Image.ID]), len(file), err)
			}
		}
		mirror.Close()
	}
}

func TestNameOfKernelDoesNotHideOtherContent(t *testing.T) {
	disk, partitioned := withMagic(0, "disk"), withMagic(510, "\x55\xaa")
	asTar, _ := packFiles(t, disk, "vmlinuz", "disk.raw")
	for name, c := range map[string]struct {
		file, want []byte
		refusal    string
	}{
		"ramdisk-test.raw.gz":   {file: packGzip(t, disk), want: disk},
		"new-kernel.img.gz":     {file: packGzip(t, disk), want: disk},
		"without-initrd.img.gz": {file: packGzip(t, partitioned), want: partitioned},
		"with-initrd.tar.gz":    {file: packGzip(t, asTar), want: disk},
		"kernel.7z":             {file: withMagic(0, "7z\xbc\xaf\x27\x1c"), refusal: "7z archive"},
		"vmlinuz":               {file: []byte("<html>404"), refusal: "web page"},
		"initrd.img":            {file: []byte{}, refusal: "is empty"},
	} {
		s := newService(t, nil, bytes.Clone)
		result, err := s.newRequest(t, name, c.file).Do(t.Context())
		if (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", name, err)
		}
		if got := s.data[result.Image.ID]; !bytes.Equal(got, c.want) {
			t.Errorf("%s: the service has %d bytes, want %d", name, len(got), len(c.want))
		}
	}
}
