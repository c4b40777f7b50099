//go:build servers

package inspect

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// newDisk writes the file "raw" to a new folder. The disk ends within a cluster, and has a hole.
func newDisk(t *testing.T) (dir string) {
	testenv.Need(t, "qemu-img", "qemu-io")
	dir = t.TempDir()
	data := put([]byte(strings.Repeat("some data ", 100_000)), 2<<20, string(testkit.DataBytes(t, 12*sector)))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "raw"), data, 0o600))
	return dir
}

// convertDisk writes the file "out", and changes it with commands of qemu-img and qemu-io. "; " separates the steps.
func convertDisk(t *testing.T, dir, steps string) (driver string, file []byte) {
	t.Helper()
	list, out := strings.Split(steps, "; "), filepath.Join(dir, "out")
	driver = strings.Fields(list[0])[0]
	qemu(t, dir, strings.Fields("convert -f raw -O "+list[0]+" raw out")...)
	for _, step := range list[1:] {
		if strings.Contains(step, " out") {
			qemu(t, dir, strings.Fields(step)...)
		} else {
			testenv.Run(t, nil, "qemu-io", "-f", driver, "-d", "unmap", "-c", step, out)
		}
	}
	file, err := os.ReadFile(out)
	testkit.Must(t, err)
	return driver, file
}

// compareWithOut returns the exit code of qemu-img compare: 0 for the same disk, 1 for another one, more for errors.
func compareWithOut(t *testing.T, dir, driver string, file []byte) int {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "changed"), file, 0o600))
	cmd := exec.CommandContext(t.Context(), "qemu-img", "compare", "-f", driver, "-F", driver, "out", "changed")
	cmd.Dir = dir
	_ = cmd.Run() // the exit code has the result
	return cmd.ProcessState.ExitCode()
}

// withFooter returns a streamOptimized VMDK in the form of VMware's programs.
func withFooter(file []byte) []byte {
	file = put(slices.Clone(file), int(divideUp(int64(len(file)), sector))*sector, footerMarker)
	footer := len(file) - len(footerMarker) + sector
	file = put(put(file, footer, string(file[:sector])), footer+2*sector-1, "\x00")
	le.PutUint64(file[56:], vmdkAtEnd)
	return file
}

func TestOnlyCutFilesOfQemuArePartial(t *testing.T) {
	dir := newDisk(t)
	const grown = "; resize out 3G; write 2G 1k; write 1M 1k"
	for _, steps := range []string{
		"qcow2", "qcow2 -o compat=0.10", "qcow2 -o cluster_size=512", "qcow2 -o cluster_size=2M",
		"qcow2 -o preallocation=metadata", "qcow2 -o preallocation=falloc", "qcow2 -o preallocation=full",
		"qcow2 -c", "qcow2 -c -o compression_type=zstd,cluster_size=4k", "qcow2 -o lazy_refcounts=on",
		"qcow2; resize out 3G", "qcow2; resize out 3G; write 1536k 1k", "qcow2" + grown, "qcow2 -c" + grown,
		"qcow2; resize --shrink out 100k", "qcow2; resize --preallocation=metadata out 9M",
		"qcow2; discard 0 2M", "qcow2; write -z 0 1M", "qcow2; bitmap --add out changes",
		"qcow2; snapshot -c a out; write 0 1k", "qcow2; snapshot -c a out; write 0 1k; snapshot -a a out",
		"qcow2; create -f qcow2 out 0", "qcow2; create -f qcow2 out 1T",
		"vdi", "vdi -o static=on", "vdi; write 1536k 1k", "vdi; create -f vdi out 1G",
		"vmdk", "vmdk -o zeroed_grain=on; write -z 0 128k", "vmdk; write 1536k 1k", "vmdk; create -f vmdk out 1G",
		"vmdk -o subformat=streamOptimized", "vmdk; create -f vmdk -o subformat=streamOptimized out 1G",
		"vpc", "vpc -o force_size=on", "vpc; create -f vpc out 1G",
		"vhdx", "vhdx -o block_size=1M", "vhdx -o block_size=1M,subformat=fixed",
		"vhdx -o block_size=1M,block_state_zero=off; write 1536k 1k", "vhdx; create -f vhdx out 5G",
	} {
		driver, file := convertDisk(t, dir, steps)
		expectWhole(t, steps, file, "")
		// The shortest file that passes must have the whole disk. Only its decompression can show that the last sector
		// of a compressed qcow2 is cut.
		size := sector + sort.Search(len(file)-sector, func(n int) bool {
			_, err := finishCheck(NewTables(t.Context()), file[:sector+n])
			return err == nil
		})
		if size > sector {
			expectWhole(t, steps+", cut", file[:size-1], "is cut off")
		}
		if strings.HasPrefix(steps, "qcow2 -c") {
			size = min(len(file), size+sector)
		}
		if size == len(file) {
			continue
		}
		// qemu refuses some files that end early, although they have all data.
		mayRefuse := driver == "vhdx" || driver == "vpc" || strings.Contains(steps, "bitmap")
		if code := compareWithOut(t, dir, driver, file[:size]); code == 1 || code != 0 && !mayRefuse {
			t.Errorf("%s: %d of %d bytes pass, but qemu-img compare ends with %d", steps, size, len(file), code)
		}
	}
}

func TestOtherFilesOfQemuAreWhole(t *testing.T) {
	dir := newDisk(t)
	for _, steps := range []string{"raw", "vpc -o subformat=fixed", "qcow2 -o extended_l2=on"} {
		_, file := convertDisk(t, dir, steps)
		expectWhole(t, steps, file, "")
	}
	driver, file := convertDisk(t, dir, "vmdk -o subformat=streamOptimized")
	file = withFooter(file)
	if code := compareWithOut(t, dir, driver, file); code != 0 {
		t.Fatalf("with a footer, qemu-img compare ends with %d", code)
	}
	expectWhole(t, "footer", file, "")
	expectWhole(t, "cut footer", file[:len(file)-sector], "is cut off")
}

// qemu reads zeros for most of these offsets.
func TestOffsetFarBeyondFileIsRefused(t *testing.T) {
	dir := newDisk(t)
	u32, u64 := func(b []byte) int { return int(le.Uint32(b)) }, func(b []byte) int { return int(be.Uint64(b)) }
	follow := func(b []byte, at int) int { return u64(b[at:]) & (1<<56 - 1) }
	region := func(b []byte, id string) int { return vhdxRegions + bytes.Index(b[vhdxRegions:], []byte(id)) + 16 }
	for _, c := range []struct {
		what, steps string
		highest     func(b []byte) int // byte of the offset
	}{
		{"first table", "qcow2", func([]byte) int { return 40 }},
		{"second table", "qcow2", func(b []byte) int { return follow(b, 40) + 1 }},
		{"cluster", "qcow2", func(b []byte) int { return follow(b, follow(b, 40)) + 1 }},
		{"directory", "vmdk", func([]byte) int { return 63 }},
		{"table", "vmdk", func(b []byte) int { return u32(b[56:])*sector + 3 }},
		{"grain", "vmdk", func(b []byte) int { return u32(b[u32(b[56:])*sector:])*sector + 3 }},
		{"footer", "vmdk -o subformat=streamOptimized", func(b []byte) int { return len(b) - 2*sector + 63 }},
		{"map", "vdi", func([]byte) int { return 0x157 }},
		{"data", "vdi", func([]byte) int { return 0x15b }},
		{"block", "vdi", func(b []byte) int { return u32(b[0x154:]) + 3 }},
		{"header", "vpc", func([]byte) int { return 16 }},
		{"table", "vpc", func([]byte) int { return sector + 16 }},
		{"block", "vpc", func(b []byte) int { return u64(b[sector+16:]) }},
		{"metadata", "vhdx", func(b []byte) int { return region(b, vhdxMetadataID) + 7 }},
		{"table", "vhdx", func(b []byte) int { return region(b, vhdxBlocksID) + 7 }},
		{"block", "vhdx", func(b []byte) int { return u32(b[region(b, vhdxBlocksID):]) + 7 }},
	} {
		_, file := convertDisk(t, dir, c.steps)
		if c.what == "footer" {
			file = withFooter(file)
		}
		at := c.highest(file)
		for _, value := range []byte{0x02, 0x20, 0x7f, 0x80, 0xfe} {
			file[at] = value
			expectWhole(t, fmt.Sprintf("%s, %s with %#x", c.steps, c.what, value), file, "is cut off")
		}
	}
}

func TestEntryBeyondDiskHidesNoCut(t *testing.T) {
	_, file := convertDisk(t, newDisk(t), "vhdx -o block_size=1M")
	blocks := le.Uint64(vhdxEntry(file[vhdxRegions+16:], 2, vhdxBlocksID)[16:])
	le.PutUint64(file[blocks+100*8:], 1<<40|6)
	expectWhole(t, "whole", file, "")
	expectWhole(t, "cut", file[:len(file)-1<<20], "is cut off")
}

// The last block lies behind several entries for bitmaps, and the disk ends within it.
func TestCutInLastBlockOfLargeDiskIsFound(t *testing.T) {
	testenv.Need(t, "qemu-img", "qemu-io")
	for options, unused := range map[string]int{
		"vpc -o force_size=on":                      1<<20 + 1<<19 + sector,
		"vhdx -o block_size=1M,block_state_zero=on": 1 << 19,
	} {
		dir := t.TempDir()
		qemu(t, dir, strings.Fields("create -f "+options+" out 9437696K")...)
		testenv.Run(t, nil, "qemu-io", "-c", "write 9G 512K", filepath.Join(dir, "out"))
		file, err := os.ReadFile(filepath.Join(dir, "out"))
		testkit.Must(t, err)
		expectWhole(t, options+" that ends with its disk", file[:len(file)-unused], "")
		expectWhole(t, options+", cut", file[:len(file)-unused-1], "is cut off")
	}
}
