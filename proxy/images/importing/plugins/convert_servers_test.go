//go:build servers

package plugins

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"
)

// disk writes the data of a disk to a file with the given format, and returns the content of
// the file.
func disk(t *testing.T, data []byte, format string, options ...string) []byte {
	t.Helper()
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	raw, out := filepath.Join(dir, "raw"), filepath.Join(dir, "out")
	testkit.Must(t, os.WriteFile(raw, data, 0o600))
	testenv.Run(t, nil, "qemu-img", append(append([]string{"convert", "-f", "raw", "-O", format}, options...), raw, out)...)
	b, err := os.ReadFile(out)
	testkit.Must(t, err)
	return b
}

// toRaw returns the data of the disk in an image.
func toRaw(t *testing.T, b []byte, format string) []byte {
	t.Helper()
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "raw")
	testkit.Must(t, os.WriteFile(in, b, 0o600))
	testenv.Run(t, nil, "qemu-img", "convert", "-f", format, "-O", "raw", in, out)
	raw, err := os.ReadFile(out)
	testkit.Must(t, err)
	return raw
}

// sparseDisk returns a disk of 8 MiB that is mostly empty.
func sparseDisk() []byte {
	data := make([]byte, 8<<20)
	copy(data[1<<20:], compressible(1<<20))
	data[len(data)-1] = 1
	return data
}

func checkEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files in work_dir: %v, %v", left, err)
	}
}

func TestDiskFormatIsConverted(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	data := sparseDisk()
	dir := filepath.Join(t.TempDir(), "import")
	for _, c := range []struct {
		format, to string
		options    []string
	}{
		{"qcow2", "raw", nil},
		{"qcow2", "raw", []string{"-c"}},
		{"vmdk", "raw", nil},
		{"vmdk", "raw", []string{"-o", "subformat=streamOptimized"}},
		{"vhd", "raw", nil},
		{"vhdx", "raw", nil},
		{"vdi", "raw", nil},
		{"raw", "qcow2", nil},
		{"raw", "vmdk", nil},
	} {
		p := newPipeline(t, Config{Plugins: []string{decompression, Conversion}, ConvertTo: c.to, WorkDir: dir, SizeLimit: 16 << 20})
		source := pack(t, disk(t, data, qemuFormats[c.format], c.options...), packGzip)
		got, d, err := apply(t, p, bytes.NewReader(source), c.format, "ovf")
		if err != nil {
			t.Errorf("%s to %s: %v", c.format, c.to, err)
			continue
		}
		if *d.Image.DiskFormat != c.to || *d.Image.ContainerFormat != "bare" || d.Size != int64(len(got)) {
			t.Errorf("%s to %s: %s, %s, %d of %d bytes", c.format, c.to, *d.Image.DiskFormat, *d.Image.ContainerFormat, d.Size, len(got))
		}
		if c.to != "raw" {
			got = toRaw(t, got, c.to)
		}
		if len(got) < len(data) || !bytes.Equal(got[:len(data)], data) { // some formats round the size
			t.Errorf("%s to %s: other data", c.format, c.to)
		}
		checkEmpty(t, dir)
	}
}

func TestImagesInTargetFormatAndCDsAreNotConverted(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "raw", WorkDir: t.TempDir()})
	for _, format := range []string{"raw", "iso"} {
		if got, d, err := apply(t, p, strings.NewReader("data"), format, "bare"); err != nil || string(got) != "data" || *d.Image.DiskFormat != format {
			t.Errorf("%s: %q, %v", format, got, err)
		}
	}
	if _, _, err := apply(t, p, strings.NewReader("data"), "ploop", "bare"); image.KindOf(err) != image.Invalid {
		t.Error(err)
	}
}

func TestUnsafeImageNeverReachesQemu(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	dir := t.TempDir()
	secret := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(secret, make([]byte, 1<<20), 0o600))
	backed := filepath.Join(t.TempDir(), "backed")
	testenv.Run(t, nil, "qemu-img", "create", "-f", "qcow2", "-b", secret, "-F", "raw", backed)
	b, err := os.ReadFile(backed)
	testkit.Must(t, err)
	p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "raw", WorkDir: dir})
	descriptor := "# Disk DescriptorFile\nversion=1\ncreateType=\"monolithicFlat\"\nRW 2048 FLAT \"" + secret + "\" 0\n"
	for name, c := range map[string]struct{ data, format string }{
		"backing file":     {string(b), "qcow2"},
		"flat VMDK":        {descriptor + strings.Repeat("\x00", 4096), "vmdk"},
		"another format":   {string(b), "vmdk"},
		"no qcow2":         {strings.Repeat("x", 4096), "qcow2"},
		"incomplete qcow2": {string(b[:80]), "qcow2"},
	} {
		if _, _, err := apply(t, p, strings.NewReader(c.data), c.format, "bare"); image.KindOf(err) != image.Unsupported {
			t.Errorf("%s: %v", name, err)
		}
	}
	checkEmpty(t, dir)
}

// Otherwise the disk would be a file in another format, or a file in a file.
func TestRawDiskThatContainsAnotherFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	inner := disk(t, make([]byte, 1<<20), "qcow2")
	for _, c := range []struct {
		data       []byte
		format, to string
	}{{inner, "raw", "raw"}, {inner, "raw", "qcow2"}, {disk(t, inner, "qcow2"), "qcow2", "raw"}} {
		p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: c.to, WorkDir: dir})
		if _, _, err := apply(t, p, bytes.NewReader(c.data), c.format, "bare"); image.KindOf(err) != image.Unsupported {
			t.Errorf("%s to %s: %v", c.format, c.to, err)
		}
	}
	checkEmpty(t, dir)
}

func TestConversionHasLimits(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	dir := t.TempDir()
	large := filepath.Join(t.TempDir(), "large")
	testenv.Run(t, nil, "qemu-img", "create", "-f", "qcow2", large, "1T")
	b, err := os.ReadFile(large)
	testkit.Must(t, err)
	p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "raw", WorkDir: dir, SizeLimit: 1 << 30})
	if _, _, err := apply(t, p, bytes.NewReader(b), "qcow2", "bare"); image.KindOf(err) != image.TooLarge {
		t.Errorf("a disk of 1 TiB: %v", err)
	}
	source := disk(t, sparseDisk(), "qcow2")
	damaged := bytes.Clone(source)
	for i := 1 << 16; i < 5<<16; i++ { // all tables
		damaged[i] = 0xff
	}
	if _, _, err := apply(t, p, bytes.NewReader(damaged), "qcow2", "bare"); err == nil || image.KindOf(err) != image.Invalid || strings.Contains(err.Error(), "/dev") {
		t.Errorf("a damaged image: %v", err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	reason := errors.New("the image was deleted")
	cancel(reason)
	format := "qcow2"
	_, err = p.Apply(ctx, Data{Body: &trackedBody{Reader: bytes.NewReader(source)}, Image: image.Image{DiskFormat: &format}}, nil)
	if !errors.Is(err, reason) {
		t.Errorf("a cancelled import: %v", err)
	}
	checkEmpty(t, dir)
}

func TestConversionLeavesSpaceOnDisk(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "raw", WorkDir: t.TempDir()})
	source := disk(t, sparseDisk(), "qcow2")
	p.hasSpace = func(dir string) bool { return dir != p.config.WorkDir }
	if _, _, err := apply(t, p, bytes.NewReader(source), "qcow2", "bare"); !errors.Is(err, errNoSpace) {
		t.Fatal(err)
	}
	checks := 0 // the disk becomes full while the source is slow
	p.hasSpace = func(string) bool { checks++; return checks < 2 }
	endless := readerFunc(func(b []byte) (int, error) { clear(b); return len(b), nil })
	if _, _, err := apply(t, p, endless, "qcow2", "bare"); !errors.Is(err, errNoSpace) {
		t.Error(err)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func TestSilentFolderEndsConversion(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	source := disk(t, sparseDisk(), "qcow2")
	for _, fault := range []testenv.FolderFault{{Silent: true}, {SilentData: true}} {
		folder := testenv.NewFaultyFolder(t, t.TempDir())
		p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "raw", WorkDir: folder.Path})
		p.folder = newWorkGate(folder.Path, 200*time.Millisecond)
		folder.Set(fault)
		if _, _, err := apply(t, p, bytes.NewReader(source), "qcow2", "bare"); !errors.Is(err, gate.ErrSilent) {
			t.Errorf("%+v: %v", fault, err)
		}
		folder.Heal()
	}
}

func TestPartOfDiskIsNotConverted(t *testing.T) {
	testenv.Need(t, "qemu-img", "prlimit")
	cut := func(format string, options ...string) []byte {
		b := disk(t, compressible(1<<20), qemuFormats[format], options...)
		return b[:len(b)-100_000]
	}
	child := disk(t, sparseDisk(), "vpc")
	child[63] = 4
	far := disk(t, sparseDisk(), "qcow2")
	far[40] = 2 // the offset of the first table
	for _, c := range []struct {
		file               []byte
		format, to, reason string
	}{
		{cut("qcow2"), "qcow2", "raw", "is cut off"},
		{cut("qcow2", "-c"), "qcow2", "raw", "is cut off"},
		{far, "qcow2", "raw", "is cut off"},
		{cut("vdi"), "vdi", "raw", "is cut off"},
		{cut("vmdk"), "vmdk", "raw", "is cut off"},
		{child, "vhd", "raw", "Merge the chain"},
		{nil, "raw", "qcow2", "is empty"},
	} {
		p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: c.to, WorkDir: t.TempDir()})
		_, _, err := apply(t, p, bytes.NewReader(c.file), c.format, "bare")
		if image.KindOf(err) != image.Invalid || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%s to %s: %v, want %q", c.format, c.to, err, c.reason)
		}
	}
	p := newPipeline(t, Config{Plugins: []string{Conversion}, ConvertTo: "qcow2", WorkDir: t.TempDir()})
	if _, d, err := apply(t, p, bytes.NewReader(cut("qcow2")), "qcow2", "bare"); err != nil || !d.MustBeWhole {
		t.Errorf("the upload would not check a file that needs no conversion: %v", err)
	}
}
