//go:build servers

package integrity

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// sample is a real image in a file.
type sample struct {
	file, format string
	virtual      int64 // 0: not asked
}

// samples creates real images: a bootable ISO, a file system, and both in the other formats
// of qemu-img.
func samples(t *testing.T) map[string]sample {
	t.Helper()
	testenv.Need(t, "qemu-img", "mke2fs")
	testenv.NeedFile(t, isoFile)
	dir := t.TempDir()
	raw := filepath.Join(dir, "ext4.raw")
	tree := filepath.Join(dir, "tree")
	testkit.Must(t, os.MkdirAll(filepath.Join(tree, "boot"), 0o755))
	nodetest.WriteRandom(t, filepath.Join(tree, "boot", "initrd"), 20<<20)
	testenv.Run(t, nil, "/sbin/mke2fs", "-q", "-t", "ext4", "-d", tree, raw, "64M")
	iso := nodetest.FileSize(t, isoFile)
	found := map[string]sample{
		"iso": {isoFile, "iso", 0}, "raw": {raw, "raw", 64 << 20},
	}
	for name, c := range map[string]struct {
		from string
		opts []string
		size int64
	}{
		"qcow2":                {raw, []string{"-O", "qcow2"}, 64 << 20},
		"qcow2 of the iso":     {isoFile, []string{"-O", "qcow2"}, iso},
		"vmdk":                 {raw, []string{"-O", "vmdk"}, 64 << 20},
		"vmdk streamOptimized": {isoFile, []string{"-O", "vmdk", "-o", "subformat=streamOptimized"}, iso},
	} {
		out := filepath.Join(dir, name)
		testenv.Run(t, nil, "qemu-img", append(append([]string{"convert", "-f", "raw"}, c.opts...), c.from, out)...)
		found[name] = sample{out, c.opts[1], (c.size + 511) / 512 * 512}
	}
	return found
}

const isoFile = "/usr/lib/grub-rescue/grub-rescue-cdrom.iso"

// Downloads return the same bytes as the upload: from the store, from memory, from disk,
// after a restart and after a kill.
func TestDownloadedImagesEqualUploads(t *testing.T) {
	t.Parallel()
	files := samples(t)
	n := testenv.Glimpse(t, "stores.main.cache=on")
	a := nodetest.On(t, n.API)
	ids := map[string]string{}
	for name, s := range files {
		ids[name] = a.Create(name, s.format)
		a.Upload(ids[name], s.file)
		v := a.Show(ids[name])
		if v["status"] != "active" || v["size"] != float64(nodetest.FileSize(t, s.file)) ||
			v["os_hash_value"] != nodetest.SHA512(t, s.file) {
			t.Errorf("%s: %v", name, v)
		}
		if s.virtual > 0 && v["virtual_size"] != float64(s.virtual) {
			t.Errorf("%s: virtual size %v, want %d", name, v["virtual_size"], s.virtual)
		}
	}
	all := func(how string) {
		for name, s := range files {
			t.Run(how+" "+name, func(t *testing.T) {
				a.T = t
				a.CheckDownload(ids[name], s.file)
			})
		}
		a.T = t
	}
	origin := func() float64 {
		return nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`)
	}
	all("after the upload")
	n.Stop()
	n.Start()
	all("after a restart, warm from disk")
	if nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="disk"}`) == 0 || origin() != 0 {
		t.Errorf("the disk tier was not asked: %v bytes of the origin", origin())
	}
	n.Stop()
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
	n.Start()
	all("cold")
	cold := origin()
	if cold == 0 {
		t.Error("cold, but the origin was not read")
	}
	all("warm from memory")
	if again := origin(); again != cold {
		t.Errorf("warm, and yet %v bytes more of the origin", again-cold)
	}
	n.Kill()
	n.Start()
	all("after kill -9")
}
