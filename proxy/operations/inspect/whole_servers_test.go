//go:build servers

package inspect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestOnlyCutFilesOfQemuArePartial(t *testing.T) {
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	// The disk ends within a cluster, and has a hole.
	data := put([]byte(strings.Repeat("some data ", 100_000)), 2<<20, strings.Repeat("more", 3*sector))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "raw"), data, 0o600))
	for options, isAlsoCut := range map[string]bool{
		"qcow2": true, "qcow2 -o compat=0.10": true, "qcow2 -o cluster_size=512": true, "qcow2 -o cluster_size=2M": true,
		"qcow2 -o preallocation=metadata": true, "qcow2 -o preallocation=full": false, "qcow2 -c": false,
		"qcow2 -c -o compression_type=zstd,cluster_size=4k": false, "qcow2 -o extended_l2=on": false,
		"vdi": true, "vdi -o static=on": true, "vmdk": true, "vmdk -o zeroed_grain=on": true,
		"vmdk -o subformat=streamOptimized": false, "vpc": true, "vpc -o force_size=on": true,
		"vpc -o subformat=fixed": false, "vhdx -o block_size=1M": true, "vhdx -o block_size=1M,subformat=fixed": true,
	} {
		qemu(t, dir, strings.Fields("convert -f raw -O "+options+" raw out")...)
		file, err := os.ReadFile(filepath.Join(dir, "out"))
		testkit.Must(t, err)
		expectWhole(t, options, file, "")
		if isAlsoCut {
			expectWhole(t, options+", cut", file[:len(file)/2], "is cut off")
		}
	}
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
