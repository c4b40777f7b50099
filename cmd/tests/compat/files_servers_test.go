//go:build servers

package compat

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// bzip2File contains the text "a disk". Go can't write this format.
const bzip2File = "QlpoOTFBWSZTWeSSpVMAAACRgEAAJCgIACAAIYAMAVc24u5IpwoSHJJUqmA="

// writeSharedFiles returns a folder with files as vendors offer them. Both versions read the same folder, because some
// formats contain a random id.
func writeSharedFiles(t *testing.T) string {
	dir := t.TempDir()
	disk := withMarks(1<<20, map[int]string{4096: "a disk"})
	write(t, dir+"/disk.raw", disk)
	for ending, format := range map[string]string{"qcow2": "qcow2", "vmdk": "vmdk", "vdi": "vdi", "vhd": "vpc", "qed": "qed"} {
		testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", format, dir+"/disk.raw", dir+"/disk."+ending)
	}
	testenv.Run(t, nil, "qemu-img", "create", "-f", "vhdx", "-o", "block_size=1M", dir+"/disk.vhdx", "1M")
	testenv.Run(t, nil, "qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", "disk.raw", dir+"/overlay.qcow2")
	b, err := os.ReadFile(dir + "/disk.qcow2")
	testkit.Must(t, err)
	bz, err := base64.StdEncoding.DecodeString(bzip2File)
	testkit.Must(t, err)
	qcow2 := string(b)
	kernel := withMarks(8192, map[int]string{0: "MZ", 0x1fe: "\x55\xaa\xeb\x66HdrS\x0f\x02"})
	armKernel := withMarks(8192, map[int]string{0: "MZ", 56: "ARM\x64"})
	ramdisk := cpioFile("init", "#!/bin/sh\n") + cpioFile("TRAILER!!!", "")
	partitioned := withMarks(1<<20, map[int]string{446: "\x80\x00\x02\x00\x83\x00\x02\x00\x01\x00\x00\x00\xff\x07\x00\x00", 510: "\x55\xaa"})
	list := fmt.Sprintf("%x *disk.qcow2\n%x *disk.raw\n", sha256.Sum256(b), sha256.Sum256(nil))
	for name, data := range map[string]string{
		"data": content, "empty.img": "", "qcow2.img": qcow2, "qcow2.raw": qcow2, "raw.qcow2": disk, "partitioned.img": partitioned,
		"disk.iso": withMarks(64<<10, map[int]string{32768: "\x01CD001\x01"}), "page.img": "<!DOCTYPE html><html>Not found</html>",

		"disk.qcow2.gz": compress(t, "gz", qcow2), "disk.raw.xz": compress(t, "xz", disk), "disk.img.zst": compress(t, "zst", qcow2),
		"disk.raw.bz2": string(bz), "disk.raw.lz4": "\x04\x22\x4d\x18" + content, "gzipped.img": compress(t, "gz", disk),
		"cut.raw.gz": compress(t, "gz", disk)[:100], "plain.gz": content, "disk.zip": zipFile(t, "disk.qcow2", qcow2),
		"disk.tar.gz": compress(t, "gz", tarFile(t, "README", "notes", "disk.raw", disk)),
		"two.tar":     tarFile(t, "a.raw", disk, "b.raw", disk), "rootfs.tar": tarFile(t, "bin/sh", "a", "etc/passwd", "b"),

		"ironic-python-agent.kernel": kernel, "vmlinuz": compress(t, "gz", armKernel), "Image.gz": compress(t, "gz", armKernel),
		"ironic-python-agent.initramfs": compress(t, "gz", ramdisk), "initrd.img": compress(t, "zst", ramdisk), "initrd.cpio": ramdisk,

		"SHA256SUMS": list,
	} {
		write(t, filepath.Join(dir, name), data)
	}
	writeSignature(t, dir, list)
	return dir
}

// withMarks returns zeros with these texts at their offsets.
func withMarks(size int, marks map[int]string) string {
	b := make([]byte, size)
	for offset, text := range marks {
		copy(b[offset:], text)
	}
	return string(b)
}

func compress(t *testing.T, ending, data string) string {
	var b strings.Builder
	var w io.WriteCloser
	var err error
	switch ending {
	case "gz":
		w = gzip.NewWriter(&b)
	case "xz":
		w, err = xz.NewWriter(&b)
	case "zst":
		w, err = zstd.NewWriter(&b)
	}
	testkit.Must(t, err)
	_, err = io.WriteString(w, data)
	testkit.Must(t, errors.Join(err, w.Close()))
	return b.String()
}

func zipFile(t *testing.T, name, data string) string {
	var b strings.Builder
	archive := zip.NewWriter(&b)
	w, err := archive.Create(name)
	testkit.Must(t, err)
	_, err = io.WriteString(w, data)
	testkit.Must(t, errors.Join(err, archive.Close()))
	return b.String()
}

// tarFile takes pairs of a name and its data.
func tarFile(t *testing.T, members ...string) string {
	var b strings.Builder
	w := tar.NewWriter(&b)
	for m := range slices.Chunk(members, 2) {
		testkit.Must(t, w.WriteHeader(&tar.Header{Name: m[0], Size: int64(len(m[1])), Mode: 0o644}))
		_, err := io.WriteString(w, m[1])
		testkit.Must(t, err)
	}
	testkit.Must(t, w.Close())
	return b.String()
}

// cpioFile returns a member of an archive in the format newc.
func cpioFile(name, data string) string {
	pad := func(s string) string { return s + strings.Repeat("\x00", -len(s)&3) }
	header := "070701"
	for _, field := range []int{1, 0o100755, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name) + 1, 0} {
		header += fmt.Sprintf("%08X", field)
	}
	return pad(header+name+"\x00") + pad(data)
}

// writeSignature signs the list of checksums with vendor.gpg. stranger.gpg is another key.
func writeSignature(t *testing.T, dir, list string) {
	for _, name := range []string{"vendor", "stranger"} {
		signer, err := openpgp.NewEntity(name, "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
		testkit.Must(t, err)
		var key, signature strings.Builder
		testkit.Must(t, errors.Join(signer.Serialize(&key), openpgp.DetachSign(&signature, signer, strings.NewReader(list), nil)))
		write(t, filepath.Join(dir, name+".gpg"), key.String())
		if name == "vendor" {
			write(t, filepath.Join(dir, "SHA256SUMS.gpg"), signature.String())
		}
	}
}
