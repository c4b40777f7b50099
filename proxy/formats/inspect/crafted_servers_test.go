//go:build servers

package inspect

import (
	"math"
	"strings"
)

// crafted returns sound files of every format, and files in which one field is wrong.
// The keys are file names.
func crafted() map[string][]byte {
	edit := func(b []byte, off int, data string) []byte { return put(b, off, data) }
	desc := func(old, new string) []byte { return madeVMDK(strings.Replace(soundDescriptor, old, new, 1)) }
	files := map[string][]byte{
		"qcow2-v2":                          madeQcow2(2, 1),
		"qcow2-v2-has-no-features":          edit(madeQcow2(2, 1), 72, "\xe2\x79\x2a\xca"),
		"qcow2-dirty,-zstd-and-extended-L2": edit(madeQcow2(3, 1), 79, "\x19"),
		"qcow2-v1":                          madeQcow2(1, 1),
		"qcow2-v4":                          madeQcow2(4, 1),
		"qcow2-backing-file":                edit(madeQcow2(3, 1), 15, "\x01"),
		"qcow2-backing-file-far-away":       edit(madeQcow2(3, 1), 8, "\x80"),
		"qcow2-data-file":                   edit(madeQcow2(3, 1), 79, "\x04"),
		"qcow2-lowest-unknown-feature":      edit(madeQcow2(3, 1), 79, "\x20"),
		"qcow2-highest-unknown-feature":     edit(madeQcow2(3, 1), 72, "\x80"),
		"qcow2-cut-in-its-header":           madeQcow2(3, 1)[:71],
		"qcow2-cut-in-its-features":         madeQcow2(3, 1)[:103],
		"qed":                               sampleFiles()["qed"],
		"luks-2":                            madeLUKS(2),
		"luks-without-a-key":                edit(madeLUKS(1), 208+7*48, "\x00\x00\xde\xad"),
		"luks-cut-short":                    madeLUKS(1)[:591],
		"vhd-cut-short":                     vhdFooter(3, 1)[:511],
		"vhdx-of-one-header":                madeVHDX(1, 64<<10)[:1<<20],
		"vhdx-with-its-size-inside-a-table": madeVHDX(1, 64<<10-8),
		"vhdx-with-a-table-before-its-end":  edit(madeVHDX(1, 64<<10), vhdxRegions+16+32+16, "\x00\x00\x03\x00"),
		"vhdx-with-a-table-beyond-all":      edit(madeVHDX(1, 64<<10), vhdxRegions+16+32+16, "\xff\xff\xff\xff\xff\xff\xff\xff"),
		"vhdx-with-more-regions-than-fit":   edit(madeVHDX(1, 64<<10), vhdxRegions+8, "\xff\xff\xff\xff"),
		"vhdx-without-regions":              edit(madeVHDX(1, 64<<10), vhdxRegions+8, "\x00"),
		"vmdk-of-text":                      sampleFiles()["vmdk text"],
		"vmdk-of-text-without-its-comment":  []byte("# x\n\nversion=1\ncreateType=\"monolithicFlat\"\n"),
		"vmdk-of-old-ESX":                   edit(make([]byte, 600), 0, "COWD"),
		"vmdk-of-an-unknown-version":        edit(madeVMDK(soundDescriptor), 4, "\x04"),
		"vmdk-cut-short":                    madeVMDK(soundDescriptor)[:100],
		"vmdk-cut-in-its-descriptor":        madeVMDK(soundDescriptor)[:600],
		"vmdk-without-size":                 edit(madeVMDK(soundDescriptor), 12, "\x00\x00\x00\x00"),
		"vmdk-flat":                         desc("monolithicSparse", "monolithicFlat"),
		"vmdk-of-two-createTypes":           desc("CID=", "createType=\"custom\"\nCID="),
		"vmdk-without-createType":           desc("createType", "kind"),
		"vmdk-extent-with-a-path":           desc("disk.vmdk", "../disk.vmdk"),
		"vmdk-extent-with-a-Windows-path":   desc("disk.vmdk", `c:\disk.vmdk`),
		"vmdk-extent-in-another-file":       desc("SPARSE", "FLAT"),
		"vmdk-extent-in-small-letters":      desc("RW 2048 SPARSE", "rw 2048 sparse"),
		"vmdk-with-two-extents":             desc("RW 2048", "RW 1 SPARSE \"other\"\nRW 2047"),
		"vmdk-without-extents":              desc("RW 2048", "#RW 2048"),
		"vmdk-with-a-parent":                desc("ffffffff", "00000001"),
		"vmdk-with-a-parent's-name":         desc("CID=", "parentFileNameHint=\"x\"\nCID="),
		"vmdk-with-a-parent-in-a-comment":   desc("CID=", "#parentFileNameHint=\"x\"\nCID="),
		"vmdk-with-a-strange-line":          desc("CID=", "include me\nCID="),
		"vmdk-that-isn't-text":              desc("CID=", "#\xc3\xa4\nCID="),
		"vmdk-with-text-after-its-end":      edit(madeVMDK(soundDescriptor), 2*sector, "parent"),
		"vmdk-whose-text-became-shorter":    madeVMDK(soundDescriptor + "\x00 \"4\"\n"),
		"vmdk-with-another-text's-end":      madeVMDK(soundDescriptor + "\x00 \"5\"\n"),
		"vmdk-with-much-after-its-end":      madeVMDK(soundDescriptor + "\x00ion = \"4\"\n"),
		"vmdk-descriptor-elsewhere":         edit(madeVMDK(soundDescriptor), 28, "\x02"),
		"vmdk-descriptor-of-no-size":        edit(madeVMDK(soundDescriptor), 36, "\x00"),
		"vmdk-descriptor-too-large":         edit(madeVMDK(soundDescriptor), 36, "\x01\x01"),
		"vmdk-descriptor-of-absurd-size":    edit(madeVMDK(soundDescriptor), 36, "\xff\xff\xff\xff\xff\xff\xff\xff"),
		"vmdk-descriptor-that-runs-on":      edit(madeVMDK(soundDescriptor+strings.Repeat("#", 512)), 36, "\x01"),
		"vmdk-descriptor-without-end":       madeVMDK(soundDescriptor + strings.Repeat("#", 20*sector)),
		"vmdk-footer-missing":               edit(madeVMDK(streamDescriptor), 56, "\xff\xff\xff\xff\xff\xff\xff\xff"),
		"vmdk-footer-larger-disk":           madeStream(func(f []byte) { f[14] = 1 }, footerMarker),
		"vmdk-footer-other-descriptor":      madeStream(func(f []byte) { f[28] = 9 }, footerMarker),
		"vmdk-footer-points-on":             madeStream(func(f []byte) { le.PutUint64(f[56:], math.MaxUint64) }, footerMarker),
		"vmdk-footer-of-a-plain-file":       edit(madeStream(func([]byte) {}, footerMarker), sector, strings.Replace(soundDescriptor, "ddb", "#db", 1)),
		"gpt":                               madeMBR(protective),
		"mbr":                               madeMBR(bootable, bootable),
		"mbr-empty":                         madeMBR(),
		"mbr-with-a-bad-boot-flag":          madeMBR(bootable, "\x01"+bootable[1:]),
		"gpt-with-more-partitions":          madeMBR(protective, bootable),
		"gpt-from-elsewhere-(CHS)":          madeMBR("\x00\x00\x01\x00" + protective[4:]),
		"gpt-from-elsewhere-(LBA)":          madeMBR(protective[:8] + "\x02" + protective[9:]),
		"qcow2-v2-data-file-bit":            edit(madeQcow2(2, 1), 72, "\xe2\x79\x2a\xca\x00\x00\x00\x04"),
		"qcow2-extended-L2":                 edit(madeQcow2(3, 1), 79, "\x10"),
		"qcow2-dirty-corrupt-zstd":          edit(madeQcow2(3, 1), 79, "\x0b"),
		"qcow2-not-a-magic":                 edit(madeQcow2(3, 1), 3, "\xfa"),
		"vmdk-createType-without-quotes":    desc("\"monolithicSparse\"", "monolithicSparse"),
		"vmdk-createType-after-a-space":     desc("createType=", "createType ="),
		"vmdk-key-with-a-space":             desc("CID=", "CID ="),
		"vmdk-text-after-its-end":           edit(madeVMDK(soundDescriptor), 2*sector, "parent"),
		"vmdk-footer-without-markers":       madeStream(func(f []byte) {}, ""),
		"vmdk-text-with-a-createType":       []byte("here is createType=\"custom\" " + strings.Repeat("text ", 20)),
		"gpt-protective-partition-second":   madeMBR("", protective),
		"ntfs":                              put(madeMBR(), 0, "\xeb\x52\x90NTFS    "),
		"fat":                               put(madeMBR(), 0, "\xeb\x3c\x90mkfs.fat\x00\x02\x04\x01\x00\x02\x00\x02\x00\x00\xf8"),
		"fat-on-a-floppy":                   put(madeMBR(), 0, "\xeb\x3c\x90mkfs.fat\x00\x02\x04\x01\x00\x02\x00\x02\x00\x00\xf0"),
		"disk-cut-before-its-signature":     madeMBR(bootable)[:511],
		"iso-cut-in-its-descriptor":         madeISO(1)[:isoOffset+isoSize-1],
		"text":                              []byte("# a comment\nname=value\n"),
	}
	for name, b := range sampleFiles() {
		files["sound-"+strings.ReplaceAll(name, " ", "-")] = b
	}
	return files
}
