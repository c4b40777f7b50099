package plugins

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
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

func packTar(t *testing.T, name string, data []byte) []byte {
	return pack(t, data, func(w io.Writer) (io.WriteCloser, error) {
		archive := tar.NewWriter(w)
		return archive, archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(data))})
	})
}

func TestDiskIsUnpackedOrRefused(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}, SizeLimit: 1 << 20})
	disk := compressible(300_000)
	for name, file := range map[string][]byte{"plain": disk, "tar.gz": pack(t, packTar(t, "disk.raw", disk), packGzip)} {
		if got, _, err := apply(t, p, bytes.NewReader(file), "raw", "bare"); err != nil || !bytes.Equal(got, disk) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
		broken := errors.New("the connection broke")
		if _, _, err := apply(t, p, io.MultiReader(bytes.NewReader(file), iotest.ErrReader(broken)), "raw", "bare"); !errors.Is(err, broken) {
			t.Errorf("%s: the error of the source is lost: %v", name, err)
		}
	}
	for want, file := range map[string][]byte{
		"web page": []byte("<html>"), `"README"`: packTar(t, "README", []byte("notes")), "7z archive": []byte("7z\xbc\xaf\x27\x1c"),
		"size limit": pack(t, make([]byte, 1<<20+1), packGzip), "has the format qcow2": pack(t, []byte("QFI\xfb"+string(disk)), packGzip),
		"64 MiB of memory": []byte("\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00"), // a window of 128 MiB
	} {
		if _, _, err := apply(t, p, bytes.NewReader(file), "raw", "bare"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestKernelsRamdisksAndContainersLoseOnlyOneCompression(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	files, ramdisk := packTar(t, "layer.raw", compressible(1000)), []byte("070701\x00")
	for _, c := range []struct {
		format, container string
		content           []byte
	}{
		{"raw", "docker", files},
		{"vmdk", "ova", files},
		{"ari", "ari", files},
		{"aki", "bare", []byte("\x04\x22\x4d\x18")},
		{"raw", "bare", ramdisk},
		{"raw", "bare", append([]byte("\x02\x21\x4c\x18"), ramdisk...)},
	} {
		archive := pack(t, c.content, packGzip)
		for _, file := range [][]byte{c.content, archive} {
			if got, _, err := apply(t, p, bytes.NewReader(file), c.format, c.container); err != nil || !bytes.Equal(got, c.content) {
				t.Errorf("%s in %s: %d bytes, %v", c.format, c.container, len(got), err)
			}
		}
		if got, _, err := apply(t, p, bytes.NewReader(archive), c.format, "compressed"); err != nil || !bytes.Equal(got, archive) {
			t.Errorf("%s in a compressed container: %d bytes, %v", c.format, len(got), err)
		}
	}
}

// An upload that fails closes its body, and waits for the running read.
func TestClosingEndsTheUnpacking(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{decompression}})
	file := io.NopCloser(bytes.NewReader(pack(t, make([]byte, 1<<20), packGzip)))
	d, err := p.Apply(t.Context(), Data{Body: file, Size: -1}, nil)
	testkit.Must(t, err)
	testkit.Must(t, d.Body.Close())
	if _, err := io.ReadAll(d.Body); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
