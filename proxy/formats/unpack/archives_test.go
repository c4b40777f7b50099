package unpack

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"glimpse/bench/testkit"
	"glimpse/registry/image"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

var testLimits = Limits{Window: 64 << 20}

func readDisk(d Disk, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return io.ReadAll(d)
}

// stream reads a file as a node does.
func stream(r io.Reader) ([]byte, error) {
	return readDisk(Open(context.Background(), r, Options{Size: -1, Limits: testLimits}))
}

// extract reads a file as glimpse push does.
func extract(t testing.TB, name string, file []byte, l Limits) (got []byte, v Verdict, err error) {
	err = Extract(t.Context(), bytes.NewReader(file), Options{Name: name, Size: int64(len(file)), Limits: l}, func(d Disk) (err error) {
		got, err = io.ReadAll(d)
		v = d.Verdict
		return err
	})
	return got, v, err
}

// expect unpacks a file in both ways. refusal is a part of the error, or "".
func expect(t *testing.T, name string, file, want []byte, refusal string) {
	t.Helper()
	check := func(way string, got []byte, err error) {
		t.Helper()
		if refusal == "" && (err != nil || !bytes.Equal(got, want)) || refusal != "" && (err == nil || !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%s, %s: got %d bytes and %v, want %d bytes and %q", name, way, len(got), err, len(want), refusal)
		}
	}
	got, _, err := extract(t, name, file, testLimits)
	check("as a file", got, err)
	got, err = readDisk(Open(t.Context(), bytes.NewReader(file), Options{Name: name, Size: -1, Limits: testLimits}))
	check("as a stream", got, err)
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

func packXz(w io.Writer) (io.WriteCloser, error) { return xz.WriterConfig{DictCap: 4096}.NewWriter(w) }

func packXzBlocks(w io.Writer) (io.WriteCloser, error) {
	return xz.WriterConfig{BlockSize: 1000, DictCap: 4096}.NewWriter(w)
}

// entry is a member of an archive.
type entry struct {
	name string
	data []byte
}

// packZip writes a descriptor behind each file.
func packZip(t testing.TB, method uint16, entries ...entry) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, e := range entries {
		f, err := w.CreateHeader(&zip.FileHeader{Name: e.name, Method: method})
		testkit.Must(t, err)
		_, _ = f.Write(e.data) // a folder has no data
	}
	testkit.Must(t, w.Close())
	return b.Bytes()
}

func packTar(t testing.TB, entries ...entry) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		testkit.Must(t, w.WriteHeader(&tar.Header{Name: e.name, Size: int64(len(e.data))}))
		_, _ = w.Write(e.data)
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
		"gzip": zipped, "zstd": pack(t, data, packZstd), "xz": pack(t, data, packXz), "stored zip": packStoredZip(t, data),
		"zip": packZip(t, zip.Deflate, entry{"folder/disk.img", data}), "zip from a pipe": packZip(t, zip.Store, entry{"-", data}),
		"tar.gz": pack(t, packTar(t, entry{"disk.raw", data}, entry{"README", []byte("notes")}), packGzip), "gz.zst": pack(t, zipped, packZstd),
		"xz in blocks": pack(t, data, packXzBlocks), "two xz streams with padding": append(append(pack(t, data[:100], packXz), 0, 0, 0, 0), pack(t, data[100:], packXz)...),
		"two gzip members": append(bytes.Clone(pack(t, data[:100], packGzip)), pack(t, data[100:], packGzip)...),
	}
}

func TestArchivesAreUnpacked(t *testing.T) {
	for _, size := range []int{1000, HeadSize, 2 * HeadSize} {
		data := append(compressible(size-12), zipDescriptor+"01234567"...)
		for name, archive := range archives(t, data) {
			expect(t, name, archive, data, "")
			for _, body := range []io.Reader{iotest.HalfReader(bytes.NewReader(archive)), iotest.DataErrReader(bytes.NewReader(archive))} {
				if got, err := stream(body); err != nil || !bytes.Equal(got, data) {
					t.Errorf("%s: %d bytes, %v", name, len(got), err)
				}
			}
		}
		padded := append(pack(t, data, packGzip), make([]byte, 1024)...)
		expect(t, "gzip with padding", slices.Concat(padded, padded), slices.Concat(data, data), "")
	}
}

func TestIncompleteArchiveIsRefused(t *testing.T) {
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
		for cut := 6; cut < end; cut += 1 + len(archive)/50 {
			if first := complete[name]; cut >= first && cut <= first+4 {
				continue
			}
			if got, err := stream(bytes.NewReader(archive[:cut])); image.KindOf(err) != image.Invalid {
				t.Errorf("%s, %d of %d bytes: %d bytes, %v", name, cut, len(archive), len(got), err)
			}
			if _, err := stream(io.MultiReader(bytes.NewReader(archive[:cut]), iotest.ErrReader(broken))); !errors.Is(err, broken) {
				t.Errorf("%s: the error of the source is lost: %v", name, err)
			}
		}
		// The end of an archive does not show that the source is complete.
		if _, err := stream(io.MultiReader(bytes.NewReader(archive), iotest.ErrReader(broken))); !errors.Is(err, broken) {
			t.Errorf("%s: an error after the archive is lost: %v", name, err)
		}
	}
}

func TestDamagedArchiveIsRefused(t *testing.T) {
	random := testkit.Rand(t)
	data := compressible(3000)
	for name, archive := range archives(t, data) {
		for range 50 {
			damaged := bytes.Clone(archive)
			damaged[6+random.IntN(len(damaged)-6)] ^= 1 << random.IntN(8)
			if got, err := stream(bytes.NewReader(damaged)); err == nil && !bytes.Equal(got, data) {
				t.Errorf("%s: %d wrong bytes are accepted", name, len(got))
			}
		}
	}
	for want, archive := range map[string][]byte{
		"gzip archive is followed by other data": append(pack(t, data, packGzip), "more data behind it"...),
		"zip archive is followed by other data":  append(packStoredZip(t, data), make([]byte, 2<<20)...),
		"more than 4 archives":                   pack(t, pack(t, pack(t, archives(t, data)["tar.gz"], packGzip), packGzip), packGzip),
	} {
		expect(t, "", archive, nil, want)
	}
}

// The end of a large disk arrives before the end of its archives.
func TestErrorAfterLargeDiskIsReported(t *testing.T) {
	for name, archive := range archives(t, compressible(2*HeadSize)) {
		cut := 1
		if strings.Contains(name, "zip") && !strings.Contains(name, "gzip") {
			cut = 30
		}
		expect(t, name, archive[:len(archive)-cut], nil, "is incomplete")
	}
}

func TestArchiveBombEndsEarly(t *testing.T) {
	const size = 32 << 20
	zeros := make([]byte, size)
	for name, archive := range map[string][]byte{
		"gzip": pack(t, zeros, packGzip), "zstd": pack(t, zeros, packZstd),
		"beside the disk in a tar": pack(t, packTar(t, entry{"a.txt", zeros}, entry{"a.raw", zeros[:1]}), packZstd),
		"beside the disk in a zip": packZip(t, zip.Deflate, entry{"._a", zeros}, entry{"a.raw", zeros[:1]}),
	} {
		for _, l := range []Limits{{Window: 64 << 20, Free: 1 << 20, Ratio: 100}, {Window: 64 << 20, DiskSize: 1 << 20}} {
			got, err := readDisk(Open(t.Context(), bytes.NewReader(archive), Options{Size: -1, Limits: l}))
			if image.KindOf(err) != image.TooLarge || len(got) > size/2 {
				t.Errorf("%s, %+v: %d of %d bytes, %v", name, l, len(got), size, err)
			}
		}
	}
}

func TestAnnouncedSizeIsRefusedAtOnce(t *testing.T) {
	data := make([]byte, 4*HeadSize)
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	testkit.Must(t, err)
	for name, archive := range map[string][]byte{
		"tar": packTar(t, entry{"a.raw", data}), "zip": packStoredZip(t, data), "zstd": encoder.EncodeAll(data, nil),
	} {
		for limit, isRefused := range map[int64]bool{4*HeadSize - 1: true, 4 * HeadSize: false} {
			_, err := Open(t.Context(), bytes.NewReader(archive), Options{Size: -1, Window: 64 << 20, DiskSize: limit})
			if (image.KindOf(err) == image.TooLarge) != isRefused {
				t.Errorf("%s with the limit %d: %v", name, limit, err)
			}
		}
	}
}

func TestArchiveThatNeedsMuchMemoryIsRefused(t *testing.T) {
	rest := strings.Repeat("x", 100)
	expect(t, "zstd", []byte("\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00"+rest), nil, "64 MiB of memory") // a window of 2^(10+17) bytes
	expect(t, "xz", []byte(xzHeader(oneFilter, 30)+rest), nil, "64 MiB of memory")
	expect(t, "xz -9", []byte(xzHeader(oneFilter, 28)+rest), nil, "is damaged")
	expect(t, "xz -9 in zstd", pack(t, []byte(xzHeader(oneFilter, 28)+rest), packZstd), nil, "8.0 MiB of memory")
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

// If a stream can be unpacked, a local file with the same bytes gives the same disk. All errors are meant for users.
func FuzzOpen(f *testing.F) {
	for _, archive := range archives(f, compressible(1000)) {
		f.Add(archive)
	}
	f.Add(packTar(f, entry{"vmlinuz", []byte("MZ")}, entry{"a.img", compressible(600)}))
	f.Add([]byte("\xff\xfe<\x00a\x00>\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		o := Options{Size: int64(len(b)), Window: 8 << 20, DiskSize: 1 << 20}
		_, _ = Look(bytes.NewReader(b), o)
		_, _ = readDisk(Decompress(t.Context(), bytes.NewReader(b), o))
		streamed, err := readDisk(Open(t.Context(), bytes.NewReader(b), o))
		if err != nil {
			if image.KindOf(err) == image.Internal || errors.Is(err, io.EOF) {
				t.Fatalf("got %#v", err)
			}
			return
		}
		got, v, err := extract(t, "", b, o.Limits)
		if err != nil || !bytes.Equal(got, streamed) || !v.IsArchive && !bytes.Equal(got, b) {
			t.Fatalf("%d bytes from a stream, %d from a file: %+v, %v", len(streamed), len(got), v, err)
		}
	})
}
