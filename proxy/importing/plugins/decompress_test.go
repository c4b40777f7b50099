package plugins

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"glimpse/bench/testkit"
	"glimpse/registry/image"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

func newPipeline(t testing.TB, c Config) *Pipeline {
	t.Helper()
	p, err := New(c)
	testkit.Must(t, err)
	return p
}

// trackedBody is a body that knows whether it was closed.
type trackedBody struct {
	io.Reader
	closed bool
}

func (b *trackedBody) Close() error { b.closed = true; return nil }

// apply runs a pipeline and returns the new data. It checks that the source is always closed.
func apply(t testing.TB, p *Pipeline, body io.Reader, format, container string) ([]byte, Data, error) {
	t.Helper()
	source := &trackedBody{Reader: body}
	d, err := p.Apply(t.Context(), Data{Body: source, Size: -1, Image: image.Image{DiskFormat: &format, ContainerFormat: &container}}, nil)
	var got []byte
	if err == nil {
		got, err = io.ReadAll(d.Body)
		d.Body.Close()
	}
	if !source.closed {
		t.Error("the source is still open")
	}
	return got, d, err
}

// compressible returns random data that compresses to about half of its size.
func compressible(n int) []byte {
	r, b := rand.New(rand.NewPCG(1, 2)), make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32N(16))
	}
	return b
}

// pack writes data to an archive.
func pack(t testing.TB, data []byte, open func(io.Writer) (io.WriteCloser, error)) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := open(&b)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	testkit.Must(t, err)
	return b.Bytes()
}

func packGzip(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }
func packZstd(w io.Writer) (io.WriteCloser, error) {
	return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
}
func packXz(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) }

func packXzBlocks(w io.Writer) (io.WriteCloser, error) {
	return xz.WriterConfig{BlockSize: 1000}.NewWriter(w)
}

// packZip writes a deflated file with a descriptor behind it.
func packZip(t testing.TB, data []byte, names ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, name := range names {
		f, err := w.Create(name)
		testkit.Must(t, err)
		_, _ = f.Write(data) // a folder has no data
	}
	testkit.Must(t, w.Close())
	return b.Bytes()
}

// packStoredZip writes a file without compression and without a descriptor, as zip -0 does.
func packStoredZip(t testing.TB, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	f, err := w.CreateRaw(&zip.FileHeader{Name: "disk", CRC32: crc32.ChecksumIEEE(data), CompressedSize64: uint64(len(data)), UncompressedSize64: uint64(len(data))})
	if err == nil {
		_, err = f.Write(data)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func archives(t testing.TB, data []byte) map[string][]byte {
	zipped := pack(t, data, packGzip)
	return map[string][]byte{
		"gzip": zipped, "zstd": pack(t, data, packZstd), "xz": pack(t, data, packXz), "zip": packZip(t, data, "folder/disk.qcow2"), "stored zip": packStoredZip(t, data),
		"xz in blocks": pack(t, data, packXzBlocks), "two xz streams with padding": append(append(pack(t, data[:100], packXz), 0, 0, 0, 0), pack(t, data[100:], packXz)...),
		"two gzip members": append(bytes.Clone(pack(t, data[:100], packGzip)), pack(t, data[100:], packGzip)...),
	}
}

func TestArchivesAreUnpacked(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	data := compressible(100_000)
	for name, archive := range archives(t, data) {
		for _, body := range []io.Reader{bytes.NewReader(archive), iotest.HalfReader(bytes.NewReader(archive)), iotest.DataErrReader(bytes.NewReader(archive))} {
			if got, _, err := apply(t, p, body, "raw", "bare"); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s: %d bytes, %v", name, len(got), err)
			}
		}
		if got, _, err := apply(t, p, bytes.NewReader(archive), "raw", "compressed"); err != nil || !bytes.Equal(got, archive) {
			t.Errorf("%s in a compressed container: %d bytes, %v", name, len(got), err)
		}
	}
	padded := append(pack(t, data, packGzip), make([]byte, 1024)...)
	if got, _, err := apply(t, p, bytes.NewReader(append(padded, padded...)), "raw", "bare"); err != nil || len(got) != 2*len(data) {
		t.Errorf("gzip with padding: %d bytes, %v", len(got), err)
	}
	for _, other := range []string{"", "PK", "some other data"} {
		if got, _, err := apply(t, p, strings.NewReader(other), "raw", "bare"); err != nil || string(got) != other {
			t.Errorf("%q: %q, %v", other, got, err)
		}
	}
}

func TestIncompleteArchiveIsRefused(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	broken := errors.New("the connection broke")
	data := compressible(3000)
	complete := map[string]int{ // length of the first part, which is an archive too
		"two gzip members": len(pack(t, data[:100], packGzip)), "two xz streams with padding": len(pack(t, data[:100], packXz)),
	}
	for name, archive := range archives(t, data) {
		end := len(archive)
		if strings.Contains(name, "zip") && !strings.Contains(name, "gzip") {
			end -= 22 // the last record of the directory is not necessary
		}
		for cut := 6; cut < end; cut += 1 + len(archive)/200 {
			if first := complete[name]; cut >= first && cut <= first+4 {
				continue
			}
			if got, _, err := apply(t, p, bytes.NewReader(archive[:cut]), "raw", "bare"); image.KindOf(err) != image.Invalid {
				t.Errorf("%s, %d of %d bytes: %d bytes, %v", name, cut, len(archive), len(got), err)
			}
			if _, _, err := apply(t, p, io.MultiReader(bytes.NewReader(archive[:cut]), iotest.ErrReader(broken)), "raw", "bare"); !errors.Is(err, broken) {
				t.Errorf("%s: the error of the source is lost: %v", name, err)
			}
		}
		// The end of an archive does not show that the source is complete.
		if _, _, err := apply(t, p, io.MultiReader(bytes.NewReader(archive), iotest.ErrReader(broken)), "raw", "bare"); !errors.Is(err, broken) {
			t.Errorf("%s: an error after the archive is lost: %v", name, err)
		}
	}
}

func TestDamagedArchiveIsRefused(t *testing.T) {
	random := testkit.Rand(t)
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	data := compressible(3000)
	for name, archive := range archives(t, data) {
		for range 200 {
			damaged := bytes.Clone(archive)
			damaged[6+random.IntN(len(damaged)-6)] ^= 1 << random.IntN(8)
			if got, _, err := apply(t, p, bytes.NewReader(damaged), "raw", "bare"); err == nil && !bytes.Equal(got, data) {
				t.Errorf("%s: %d wrong bytes are accepted", name, len(got))
			}
		}
	}
	for want, archive := range map[string][]byte{
		"more than one file": packZip(t, data, "a", "b"), "begins with a folder": packZip(t, nil, "a/", "a/b"),
		"gzip archive is followed by other data": append(pack(t, data, packGzip), "more data behind it"...), "the filter x86": []byte(xzHeader("\x01\x04\x00\x21\x01", 22) + strings.Repeat("x", 100)),
		"followed by other data": append(packZip(t, data, "a"), make([]byte, 2<<20)...),
	} {
		if _, _, err := apply(t, p, bytes.NewReader(archive), "raw", "bare"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestArchiveBombEndsEarly(t *testing.T) {
	const size = 64 << 20
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	p.freeUnpacked = 1 << 20
	for name, open := range map[string]func(io.Writer) (io.WriteCloser, error){"gzip": packGzip, "zstd": packZstd} {
		archive := pack(t, make([]byte, size), open)
		got, _, err := apply(t, p, bytes.NewReader(archive), "raw", "bare")
		if image.KindOf(err) != image.TooLarge || len(got) > size*9/10 {
			t.Errorf("%s: %d of %d bytes, %v", name, len(got), size, err)
		}
		p := newPipeline(t, Config{Plugins: []string{decompression}, SizeLimit: 1 << 20})
		if got, _, err := apply(t, p, bytes.NewReader(archive), "raw", "bare"); image.KindOf(err) != image.TooLarge || len(got) > 2<<20 {
			t.Errorf("%s with a size limit: %d bytes, %v", name, len(got), err)
		}
	}
}

func TestArchiveThatNeedsMuchMemoryIsRefused(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	for name, header := range map[string]string{
		"zstd": "\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00", // a window of 2^(10+17) bytes
		"xz":   xzHeader(oneFilter, 30),                // a dictionary of 2^27 bytes
	} {
		if _, _, err := apply(t, p, strings.NewReader(header+strings.Repeat("x", 100)), "raw", "bare"); err == nil || !strings.Contains(err.Error(), "64 MiB of memory") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, _, err := apply(t, p, strings.NewReader(xzHeader(oneFilter, 28)+strings.Repeat("x", 100)), "raw", "bare"); err == nil || strings.Contains(err.Error(), "memory") {
		t.Errorf("the 64 MiB of xz -9: %v", err)
	}
}

// oneFilter is the description of the filter LZMA2 without its last byte.
const oneFilter = "\x00\x21\x01"

// xzHeader returns the beginning of an xz file with these filters and a dictionary of 2^(size/2+12) bytes.
func xzHeader(filters string, size byte) string {
	little := func(n uint32) string { return string([]byte{byte(n), byte(n >> 8), byte(n >> 16), byte(n >> 24)}) }
	flags := "\x00\x01"
	block := "\x02" + filters + string([]byte{size}) + "\x00\x00\x00\x00\x00\x00"
	block = block[:8]
	return "\xfd7zXZ\x00" + flags + little(crc32.ChecksumIEEE([]byte(flags))) + block + little(crc32.ChecksumIEEE([]byte(block)))
}

func FuzzDecompress(f *testing.F) {
	p := newPipeline(f, Config{Plugins: []string{decompression}, SizeLimit: 1 << 20})
	for _, archive := range archives(f, compressible(1000)) {
		f.Add(archive)
	}
	f.Fuzz(func(t *testing.T, b []byte) { _, _, _ = apply(t, p, bytes.NewReader(b), "raw", "bare") })
}
