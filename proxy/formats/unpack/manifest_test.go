package unpack

import (
	"archive/zip"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"strings"
	"testing"
)

func TestDiskIsComparedWithManifest(t *testing.T) {
	const name = "My VM (1)-disk1.vmdk"
	ovf := entry{"vm.ovf", []byte("<?xml version=\"1.0\"?>\n<Envelope/>\n")}
	for _, size := range []int{4096, 2 * HeadSize} {
		disk := append([]byte("KDMV"), compressible(size)...)
		damaged := bytes.Clone(disk)
		damaged[size] ^= 1
		usual := fmt.Sprintf("SHA256(vm.ovf)= %x\nSHA256(%s)= %x\n", sha256.Sum256(nil), name, sha256.Sum256(disk))
		for form, manifest := range map[string]string{
			"with an edited description": usual,
			"of Windows":                 "\ufeff" + strings.ReplaceAll(usual, "\n", "\r\n"),
			"in UTF-16":                  "\xff\xfe" + strings.Join(strings.Split(usual, ""), "\x00") + "\x00",
			"in upper case":              strings.ToUpper(usual),
			"of VirtualBox":              fmt.Sprintf("SHA1 (%s) = %x", name, sha1.Sum(disk)),
			"of OpenSSL 3":               fmt.Sprintf("SHA2-512(./%s)= %x \n", name, sha512.Sum512(disk)),
			"of sha256sum":               fmt.Sprintf("%x *%s\n", sha256.Sum256(disk), name),
		} {
			mf := entry{"vm.mf", []byte(manifest)}
			for refusal, data := range map[string][]byte{"": disk, "another hash than the manifest": damaged} {
				d := entry{name, data}
				expect(t, form+".ova", packTar(t, ovf, mf, d), disk, refusal)
				expect(t, form+", last.ova", packTar(t, ovf, d, mf), disk, refusal)
				expect(t, form+".zip", packZip(t, zip.Store, d, mf, ovf), disk, refusal)
			}
		}
		for _, manifest := range []string{
			"", "text", strings.ReplaceAll(usual, "disk1", "disk2"), "SHA256(" + name + ")= 00",
			strings.ReplaceAll(usual, "SHA256", "SHA3-256"), strings.ReplaceAll(usual, "SHA256", "SHA512-256"),
		} {
			file := packTar(t, ovf, entry{"vm.mf", []byte(manifest)}, entry{name, damaged})
			expect(t, "without a hash.ova", file, damaged, "")
		}
		packed := pack(t, disk, packGzip)
		mf := entry{"vm.mf", fmt.Appendf(nil, "SHA256(disk.vmdk.gz)= %x\n", sha256.Sum256(packed))}
		expect(t, "compressed disk.ova", packTar(t, ovf, entry{"disk.vmdk.gz", packed}, mf), disk, "")
	}
}
