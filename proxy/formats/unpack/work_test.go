package unpack

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// emptyBzip2 is a stream without content.
const emptyBzip2 = "BZh9\x17rE8P\x90\x00\x00\x00\x00"

// zipFolder returns the record of a folder with compressed data.
func zipFolder(method uint16, data string) []byte {
	header := append([]byte(zipFile), make([]byte, 26)...)
	little.PutUint16(header[8:], method)
	little.PutUint32(header[18:], uint32(len(data)))
	little.PutUint16(header[26:], 2)
	return append(header, "d/"+data...)
}

// tarHeaders returns the blocks that begin a member.
func tarHeaders(t *testing.T, h tar.Header) []byte {
	var b bytes.Buffer
	testkit.Must(t, tar.NewWriter(&b).WriteHeader(&h))
	return b.Bytes()
}

// endless repeats its data.
type endless struct {
	data []byte
	n    int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.data[e.n%len(e.data):])
	e.n += n
	return n, nil
}

// allocatedBy returns the bytes that fn has allocated.
func allocatedBy(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestEndlessArchiveWithoutContentIsRefused(t *testing.T) {
	padding := make([]byte, 1<<19)
	longName := tarHeaders(t, tar.Header{Name: strings.Repeat("a", 1<<19), Format: tar.FormatGNU})
	for name, c := range map[string]struct {
		start, part []byte
		refusal     string
	}{
		"tar folders":      {nil, tarHeaders(t, tar.Header{Name: "d/", Typeflag: tar.TypeDir}), "50000 entries"},
		"tar links":        {nil, tarHeaders(t, tar.Header{Name: "l", Typeflag: tar.TypeSymlink}), "50000 entries"},
		"files of macOS":   {nil, tarHeaders(t, tar.Header{Name: "._a"}), "50000 entries"},
		"tar long names":   {nil, longName[:len(longName)-sector], "128 MiB of headers"},
		"zip folders":      {nil, zipFolder(zipStored, ""), "50000 entries"},
		"zip with bzip2":   {nil, zipFolder(zipBzip2, emptyBzip2), "100 entries with bzip2"},
		"zip directory":    {zipFolder(zipStored, ""), append([]byte(zipDirectory), padding[:42]...), "is damaged"},
		"skippable frames": {nil, append([]byte("\x50\x2a\x4d\x18\x00\x00\x08\x00"), padding...), "128 MiB of headers"},
	} {
		_, err := stream(io.MultiReader(bytes.NewReader(c.start), &endless{data: c.part}))
		if err == nil || image.KindOf(err) == image.Internal || !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLargeContentIsNoOverhead(t *testing.T) {
	const size = 3 * maxOverhead
	disk := compressible(1000)
	header := tarHeaders(t, tar.Header{Name: "._large", Size: size})
	skipped := io.LimitReader(&endless{data: make([]byte, 1<<16)}, size)
	rest := packTar(t, entry{"a.raw", disk})
	got, err := stream(io.MultiReader(bytes.NewReader(header), skipped, bytes.NewReader(rest)))
	if err != nil || !bytes.Equal(got, disk) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestManyPartsNeedOneDecoder(t *testing.T) {
	const parts, perPart = 2000, 8 << 10
	disk := compressible(1000)
	notes := slices.Repeat([]entry{{"._a", []byte("a")}}, parts)
	for name, archive := range map[string][]byte{
		"zip":   packZip(t, zip.Deflate, append(notes, entry{"a.raw", disk})...),
		"gzip":  bytes.Repeat(pack(t, disk[:10], packGzip), parts),
		"zstd":  bytes.Repeat(pack(t, disk[:10], packZstd), parts),
		"xz":    bytes.Repeat(pack(t, disk[:10], packXz), parts),
		"bzip2": bytes.Repeat([]byte(emptyBzip2), parts),
	} {
		var err error
		n := allocatedBy(func() { _, err = stream(bytes.NewReader(archive)) })
		if n > parts*perPart || err != nil {
			t.Errorf("%s: %d bytes of memory for each part, %v", name, n/parts, err)
		}
	}
}

// cancelAtEnd cancels a context when its last byte was read.
type cancelAtEnd struct {
	*bytes.Reader
	cancel func()
}

func (r cancelAtEnd) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if isEnd(err) {
		r.cancel()
	}
	return n, err
}

// The outermost file is so small that its first read gets all of it. Only the inner layers still work then.
func TestWorkEndsWithContext(t *testing.T) {
	zeros := make([]byte, 1<<20)
	files := archives(t, zeros)
	delete(files, "stored zip")
	delete(files, "zip from a pipe")
	o := Options{Size: -1, Limits: testLimits}
	for name, file := range files {
		for way, run := range map[string]func(context.Context, io.Reader) error{
			"Open":       func(ctx context.Context, r io.Reader) error { _, err := readDisk(Open(ctx, r, o)); return err },
			"Decompress": func(ctx context.Context, r io.Reader) error { _, err := readDisk(Decompress(ctx, r, o)); return err },
			"CheckArchives": func(ctx context.Context, r io.Reader) error {
				return CheckArchives(ctx, r, o.Limits)
			},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			err := run(ctx, cancelAtEnd{bytes.NewReader(file), cancel})
			if cancel(); !errors.Is(err, context.Canceled) && (name != "zip" || way != "CheckArchives") {
				t.Errorf("%s of %s: %v", way, name, err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		err := Extract(ctx, bytes.NewReader(file), Options{Size: int64(len(file)), Limits: testLimits}, func(d Disk) error {
			cancel()
			_, err := readDisk(d, nil)
			return err
		})
		if cancel(); !errors.Is(err, context.Canceled) {
			t.Errorf("Extract of %s: %v", name, err)
		}
	}
}

func TestLookReadsOnlyTheStart(t *testing.T) {
	file := &endless{data: pack(t, nil, packGzip)}
	if v, err := Look(file, Options{Size: -1, Limits: testLimits}); !v.IsArchive || err != nil || file.n > StartSize {
		t.Errorf("%+v and %v after %d bytes", v, err, file.n)
	}
}
