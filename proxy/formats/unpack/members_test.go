package unpack

import (
	"archive/zip"
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// expectOfMembers tries a tar and a zip archive.
func expectOfMembers(t *testing.T, want []byte, refusal string, entries ...entry) {
	t.Helper()
	expect(t, "a.tar", packTar(t, entries...), want, refusal)
	expect(t, "a.zip", packZip(t, zip.Deflate, entries...), want, refusal)
}

func TestDiskIsFoundAmongOtherMembers(t *testing.T) {
	text := []byte("notes")
	for _, size := range []int{1000, 2 * HeadSize} {
		raw := compressible(size)
		qcow2, partitioned := slices.Concat([]byte("QFI\xfb"), raw), slices.Concat(withMagic(510, "\x55\xaa"), raw)
		expectOfMembers(t, raw, "", entry{"disk", raw})
		expectOfMembers(t, raw, "", entry{"README", bytes.Repeat(text, size)}, entry{"images/a.raw", raw}, entry{"a.raw.sha256", text})
		expectOfMembers(t, raw, "", entry{"._a.raw", raw}, entry{"a.raw", raw}, entry{`__MACOSX\._a.raw`, raw})
		expectOfMembers(t, raw, "", entry{"a.ovf", text}, entry{"a.img.gz", gz(t, raw)})
		expectOfMembers(t, raw, "", entry{"a.tar", packTar(t, entry{"a.raw", raw})})
		expectOfMembers(t, qcow2, "", entry{"Vagrantfile", text}, entry{"system", qcow2})
		expectOfMembers(t, partitioned, "", entry{"a.img", partitioned}, entry{"vmlinuz", raw}, entry{"initrd.img", raw})
	}
}

func TestArchiveWithoutOneDiskIsRefusedWithItsMembers(t *testing.T) {
	for _, size := range []int{1000, 2 * HeadSize} {
		raw := compressible(size)
		expectOfMembers(t, nil, `no file with the name of a disk. Its files: "README".`, entry{"README", bytes.Repeat([]byte("a "), size)})
		expectOfMembers(t, nil, `several disks. Its files: "a.raw", "b.img".`, entry{"a.raw", raw}, entry{"b.img", raw})
		expectOfMembers(t, nil, `can't boot by itself. Its files: "blank.img", "vmlinuz", "initrd".`,
			entry{"blank.img", make([]byte, size)}, entry{"vmlinuz", raw}, entry{"initrd", raw})
		expectOfMembers(t, nil, `"vmlinuz", "initrd.img".`, entry{"vmlinuz", raw}, entry{"initrd.img", raw})
		expectOfMembers(t, nil, `"README", "blob".`, entry{"README", nil}, entry{"blob", raw})
		expectOfMembers(t, nil, `"a.001", "a.002".`, entry{"a.001", slices.Concat([]byte("QFI\xfb"), raw)}, entry{"a.002", raw})
	}
	var many []entry
	for i := range maxMembers + 1 {
		many = append(many, entry{fmt.Sprint("bin/", i), nil})
	}
	expectOfMembers(t, nil, `more than 32 files, so it is no disk. Its files: "bin/0", `, many...)
}

func TestDiskAfterAnotherLargeFileNeedsSecondPass(t *testing.T) {
	other, disk := make([]byte, 2*HeadSize), compressible(2*HeadSize)
	archive := packTar(t, entry{"firmware.bin", other}, entry{"a.raw", disk})
	if got, _, err := extract(t, "a.tar", archive, testLimits); err != nil || !bytes.Equal(got, disk) {
		t.Errorf("a file: %d bytes, %v", len(got), err)
	}
	if _, err := stream(bytes.NewReader(archive)); err == nil || !strings.Contains(err.Error(), "Use glimpse push") {
		t.Errorf("a stream: %v", err)
	}
}

func TestDecompressTakesOnlyFileOfZip(t *testing.T) {
	text, o := []byte("notes"), Options{Limits: testLimits}
	if got, err := readDisk(Decompress(t.Context(), bytes.NewReader(packZip(t, zip.Deflate, entry{"a", text})), o)); err != nil || !bytes.Equal(got, text) {
		t.Errorf("got %q, %v", got, err)
	}
	_, err := readDisk(Decompress(t.Context(), bytes.NewReader(packZip(t, zip.Deflate, entry{"a.raw", text}, entry{"b", text})), o))
	if err == nil || !strings.Contains(err.Error(), "more than one file") {
		t.Errorf("got %v", err)
	}
}
