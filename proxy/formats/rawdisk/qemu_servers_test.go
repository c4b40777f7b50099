//go:build servers

package rawdisk

import (
	"bytes"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func runQemuImg(t testing.TB, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	if out, err := exec.CommandContext(t.Context(), "qemu-img", args...).CombinedOutput(); err != nil {
		t.Fatalf("qemu-img %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// The reader returns the same disk as qemu-img convert, for every kind of file that qemu-img can make.
func TestDiskEqualsThatOfQemuImg(t *testing.T) {
	dir := t.TempDir()
	raw, file := filepath.Join(dir, "raw"), filepath.Join(dir, "qcow2")
	disk := makeDisk(3<<20 + 512*77)
	testkit.Must(t, os.WriteFile(raw, disk, 0o600))
	check := func(t *testing.T, want []byte) {
		t.Helper()
		data, err := os.ReadFile(file)
		testkit.Must(t, err)
		compareDisk(t, memoryFile(t.Name(), data), want)
	}
	for _, options := range []string{
		"cluster_size=512", "cluster_size=4k", "cluster_size=64k", "cluster_size=2M", "compat=0.10", "refcount_bits=1", "refcount_bits=64,lazy_refcounts=on",
		"preallocation=metadata", "preallocation=falloc", "preallocation=full", "extended_l2=on,cluster_size=16k", "extended_l2=on,cluster_size=2M", "extended_l2=on,preallocation=metadata",
	} {
		t.Run(options, func(t *testing.T) {
			runQemuImg(t, "convert", "-S", "4k", "-O", "qcow2", "-o", options, raw, file)
			check(t, disk)
		})
	}
	for _, options := range []string{
		"cluster_size=512", "cluster_size=4k", "cluster_size=64k", "cluster_size=2M", "compat=0.10", "extended_l2=on",
		"compression_type=zstd,cluster_size=4k", "compression_type=zstd", "compression_type=zstd,cluster_size=2M",
	} {
		t.Run("compressed "+options, func(t *testing.T) {
			runQemuImg(t, "convert", "-c", "-O", "qcow2", "-o", options, raw, file)
			check(t, disk)
		})
	}
	t.Run("snapshot", func(t *testing.T) {
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		runQemuImg(t, "snapshot", "-c", "old", file)
		runQemuImg(t, "bench", "-w", "-f", "qcow2", "-c", "20", "-s", "512", "-S", "70000", "--pattern=7", file)
		runQemuImg(t, "convert", "-O", "raw", file, raw)
		changed, err := os.ReadFile(raw)
		testkit.Must(t, err)
		if bytes.Equal(changed, disk) {
			t.Fatal("the disk has not changed since the snapshot")
		}
		check(t, changed)
	})
	t.Run("incomplete sector", func(t *testing.T) {
		testkit.Must(t, os.WriteFile(raw, disk, 0o600))
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		data, err := os.ReadFile(file)
		testkit.Must(t, err)
		binary.BigEndian.PutUint64(data[24:], uint64(len(disk)-100))
		testkit.Must(t, os.WriteFile(file, data, 0o600))
		runQemuImg(t, "convert", "-O", "raw", file, raw)
		shorter, err := os.ReadFile(raw)
		testkit.Must(t, err)
		check(t, shorter)
	})
	t.Run("larger than its data", func(t *testing.T) {
		testkit.Must(t, os.WriteFile(raw, disk, 0o600))
		runQemuImg(t, "convert", "-O", "qcow2", raw, file)
		runQemuImg(t, "resize", file, "5M")
		check(t, append(bytes.Clone(disk), make([]byte, 5<<20-len(disk))...))
	})
}
