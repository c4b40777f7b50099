package unpack

import (
	"archive/zip"
	"bytes"
	"io"
	"strings"
	"testing"
)

func TestDescriptionNamesFirmware(t *testing.T) {
	const vmware = `<vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi"/>`
	disk := entry{"vm.vmdk", append([]byte("KDMV"), compressible(2*HeadSize)...)}
	for text, want := range map[string]bool{
		vmware: true,
		`<vmw:ExtraConfig vmw:value='EFI' vmw:key='firmware'/>`:               true,
		`<vbox:Machine><Firmware type="EFI64"/></vbox:Machine>`:               true,
		"<License>" + strings.Repeat("x", HeadSize) + "</License>" + vmware:   true,
		"<?xml version='1.0' encoding='ISO-8859-1'?><a>\xe4</a>" + vmware:     true,
		"\xff\xfe" + strings.Join(strings.Split(vmware, ""), "\x00") + "\x00": true,

		strings.ReplaceAll(vmware, `"efi"`, `"bios"`): false, "<!--" + vmware + "-->": false, "<<": false, "": false,
		`<vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="false"/><Firmware type="BIOS"/>`: false,
	} {
		ovf := entry{"vm.ovf", []byte(text)}
		for _, file := range [][]byte{packTar(t, ovf, disk), packTar(t, disk, ovf), packZip(t, zip.Deflate, ovf, disk)} {
			got := false
			o := Options{Name: "vm.ova", Size: int64(len(file)), Limits: testLimits, FoundUEFI: func() { got = true }}
			err := Extract(t.Context(), bytes.NewReader(file), o, func(d Disk) error {
				_, err := io.Copy(io.Discard, d)
				return err
			})
			if got != want || err != nil {
				t.Errorf("%.80q: UEFI %t, %v", text, got, err)
			}
		}
	}
}

func TestStartOfArchiveShowsDisk(t *testing.T) {
	data := compressible(3 * StartSize)
	disk, program := append([]byte("KDMV"), data...), append([]byte("\x7fELF"), data...)
	for name, c := range map[string]struct {
		file []byte
		want bool
	}{
		"a.raw.zst":   {pack(t, make([]byte, 1<<20), packZstd), true},
		"a.vmdk.zst":  {pack(t, disk, packZstd), true},
		"a.ova":       {packTar(t, entry{"a.ovf", []byte("<a/>")}, entry{"a.vmdk", disk}), true},
		"a.vmdk":      {disk, false},
		"rootfs.tar":  {packTar(t, entry{"bin/sh", program}, entry{"etc/hosts", []byte("text")}), false},
		"agent.gz":    {pack(t, []byte("070701\x00"), packGzip), false},
		"settings.gz": {pack(t, []byte(`{"ignition": {}}`), packGzip), false},
	} {
		if got := PacksDisk(t.Context(), bytes.NewReader(c.file), Options{Name: name, Limits: testLimits}); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
