package push

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"io"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

func compress[W io.WriteCloser](t *testing.T, data []byte, open func(io.Writer) (W, error)) []byte {
	var b bytes.Buffer
	w, err := open(&b)
	testkit.Must(t, err)
	_, _ = w.Write(data)
	testkit.Must(t, w.Close())
	return b.Bytes()
}

func packGzip(t *testing.T, data []byte) []byte {
	return compress(t, data, func(w io.Writer) (*gzip.Writer, error) { return gzip.NewWriter(w), nil })
}

// packFiles returns a tar and a zip archive. The last file has the data.
func packFiles(t *testing.T, data []byte, names ...string) (asTar, asZip []byte) {
	var a, b bytes.Buffer
	tarWriter, zipWriter := tar.NewWriter(&a), zip.NewWriter(&b)
	for i, name := range names {
		content := []byte("notes")
		if i == len(names)-1 {
			content = data
		}
		testkit.Must(t, tarWriter.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))}))
		w, err := zipWriter.Create(name)
		testkit.Must(t, err)
		_, _ = io.MultiWriter(tarWriter, w).Write(content)
	}
	testkit.Must(t, tarWriter.Close())
	testkit.Must(t, zipWriter.Close())
	return a.Bytes(), b.Bytes()
}

func (s *service) newRequest(t *testing.T, name string, file []byte) Request {
	t.Setenv("TMPDIR", t.TempDir())
	return Request{Config: s.newPush(t, file, false), FileName: name, BeginStep: func(string, int64) {}}
}

func TestArchiveWithOneDiskIsUnpacked(t *testing.T) {
	disk := append([]byte("disk"), make([]byte, 600_000)...)
	asBzip2, err := hex.DecodeString("425a68393141592653594548662f0012624181c00004280800000400082000310c0052a8da69a14467f4454b73772144785dc914e14241152198bc")
	testkit.Must(t, err)
	asTar, asZip := packFiles(t, disk, "README", "__MACOSX/._disk.raw", "images/disk.raw")
	asXz := compress(t, disk, xz.NewWriter)
	twoInTar, twoInZip := packFiles(t, disk, "a.raw", "b.vmdk")
	noDisk, _ := packFiles(t, disk, "etc/passwd", "bin/sh")
	for name, c := range map[string]struct {
		file    []byte
		refusal string
	}{
		"a.raw":       {file: disk},
		"a.raw.gz":    {file: packGzip(t, disk)},
		"a.raw.xz":    {file: asXz},
		"a.img.bz2":   {file: asBzip2},
		"a.zst":       {file: compress(t, disk, func(w io.Writer) (*zstd.Encoder, error) { return zstd.NewWriter(w) })},
		"a.tar.gz":    {file: packGzip(t, asTar)},
		"a.zip":       {file: asZip},
		"hidden.img":  {file: asXz},
		"cut.xz":      {asXz[:len(asXz)-13], "can't unpack"},
		"cut.bz2":     {asBzip2[:len(asBzip2)-5], "can't unpack"},
		"cut.tar":     {asTar[:100_000], "can't unpack"},
		"two.tar":     {twoInTar, "several disks"},
		"two.zip":     {twoInZip, "several disks"},
		"root.tar":    {noDisk, "no file with the name of a disk"},
		"a.7z":        {[]byte("7z\xbc\xaf\x27\x1c"), "7z archive"},
		"a.qcow2":     {disk, "has the format raw"},
		"a.qcow2.gz":  {packGzip(t, disk), "has the format raw"},
		"unpacked.gz": {disk, "is no archive"},
		"missing.img": {[]byte("\n<!DOCTYPE html>"), "web page"},
		"empty.raw":   {[]byte{}, "is empty"},
	} {
		s := newService(t, nil, bytes.Clone)
		r := s.newRequest(t, name, c.file)
		result, err := r.Do(t.Context())
		if c.refusal == "" && (err != nil || !bytes.Equal(s.data[result.Image.ID], disk)) {
			t.Errorf("%s: the service has %d bytes: %v", name, len(s.data[result.Image.ID]), err)
		}
		if c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal) || len(s.created) > 0) {
			t.Errorf("%s: %d images: %v", name, len(s.created), err)
		}
		r.KeepBytes = true
		if result, err = r.Do(t.Context()); err != nil || !bytes.Equal(s.data[result.Image.ID], c.file) {
			t.Errorf("%s with a format: %v", name, err)
		}
	}
}
