package unpack

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
)

func openAsRaw(name string, file []byte) ([]byte, error) {
	return readDisk(Open(context.Background(), bytes.NewReader(file), Options{Name: name, Size: -1, Format: "raw", Limits: testLimits}))
}

func TestFilesThatAreNoDisksPass(t *testing.T) {
	const script = "#!ipxe\ndhcp || goto error\n:error\nshell\n"
	for name, text := range map[string]string{
		"bootstrap.ign": `{"ignition": {"version": "3.2.0"}, "a": "` + strings.Repeat("a", 2*HeadSize) + `"}`,
		"ocp-ignition":  `{"ignition": {"version": "3.2.0"}, "storage": {"files": [{"mode": 420}]}}`,
		"boot.ipxe":     script, "boot the kernel": script, "kernel.json": `{"a": 1}`, "ks.cfg": "lang en_US\nkeyboard us\n",
		"domain.xml": "<domain><name>a</name></domain>", "logo.png": "\x89PNG\r\n", "install.wim": "MSWIM\x00\x00\x00", "placeholder": "",
	} {
		file := []byte(text)
		expect(t, name, file, file, "")
		if v, err := Look(bytes.NewReader(file), Options{Name: name}); err != nil || v.IsArchive || v.Format != "raw" {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
		if got, err := openAsRaw(name, file); err != nil || !bytes.Equal(got, file) {
			t.Errorf("%s as raw: %v", name, err)
		}
		if !strings.Contains(name, "kernel") { // a kernel stays compressed
			expect(t, name+".gz", gz(t, file), file, "")
		}
		if got, _, err := extract(t, "a.zip", packZip(t, zip.Deflate, entry{name, file}), testLimits); err != nil || !bytes.Equal(got, file) {
			t.Errorf("%s in a zip archive: %v", name, err)
		}
	}
}

func TestSureMistakesStayRefused(t *testing.T) {
	page, answer, disk := []byte("<!DOCTYPE html><form>"), []byte(`{"detail": "no"}`), compressible(1000)
	for name, file := range map[string][]byte{
		"a.raw": page, "download": page, "bootstrap.ign": page, "a.img": answer, "rootfs.tar.gz": answer, "vmlinuz": answer,
		"a.iso.gz": gz(t, answer), "file": []byte(`{"error": "no"}`), "a.iso": []byte("MSWIM\x00\x00\x00"),
		"inside.tar": packTar(t, entry{"a.raw", page}), "two.tar": packTar(t, entry{"a.raw", disk}, entry{"b.raw", disk}),
		"notes.tar": packTar(t, entry{"README", answer}, entry{"SHA256SUMS", answer}),
		"a.raw.tar": packTar(t, entry{"a", answer}, entry{"b", answer}),
	} {
		if _, err := openAsRaw(name, file); err == nil || errors.Is(err, ErrOtherFile) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
