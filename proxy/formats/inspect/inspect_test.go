package inspect

import (
	"math"
	"reflect"
	"strings"
	"testing"
)

func inspectData(b []byte) Result {
	i := New()
	_, _ = i.Write(b)
	return i.Finish()
}

func TestFormatAndVirtualSizeAreDetected(t *testing.T) {
	const gib = 1 << 30
	for name, want := range map[string]Result{
		"empty": {Format: "raw"}, "one byte": {Format: "raw", VirtualSize: 1}, "raw": {Format: "raw", VirtualSize: 100_000},
		"qcow2": {Format: "qcow2", VirtualSize: gib}, "vmdk": {Format: "vmdk", VirtualSize: 1 << 20},
		"vmdk stream": {Format: "vmdk", VirtualSize: 1 << 20}, "vhd": {Format: "vhd", VirtualSize: gib},
		"vhd fixed": {Format: "gpt", VirtualSize: 4096 + sector}, "vhdx": {Format: "vhdx", VirtualSize: gib},
		"vdi": {Format: "vdi", VirtualSize: gib}, "iso": {Format: "iso", VirtualSize: 20 * 2048},
		"iso and gpt": {Format: "iso", VirtualSize: 20 * 2048}, "luks": {Format: "luks", VirtualSize: 4096},
		"gpt": {Format: "gpt", VirtualSize: 4096}, "mbr": {Format: "gpt", VirtualSize: 4096},
		"qcow2 and iso": {
			Format: "qcow2+iso", VirtualSize: -1, Ambiguous: true, Problems: []Problem{{"unknown_features", "the version is neither 2 nor 3"}},
		},
	} {
		if got := inspectData(sampleFiles()[name]); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// A client chooses how it cuts the body; it must not choose the answer with it.
func TestResultDoesNotDependOnSizesOfWrites(t *testing.T) {
	for name, b := range sampleFiles() {
		want := inspectData(b)
		for _, n := range []int{1, 7, 511, 512, 513, 4096, 65_537} {
			if n == 1 && len(b) > 1<<20 {
				continue
			}
			i := New()
			for rest := b; len(rest) > 0; {
				k := min(n, len(rest))
				_, _ = i.Write(rest[:k])
				rest = rest[k:]
			}
			if got := i.Finish(); !reflect.DeepEqual(got, want) {
				t.Errorf("%s in pieces of %d: %+v, want %+v", name, n, got, want)
			}
		}
	}
}

func TestImpossibleSizesAreUnknown(t *testing.T) {
	for name, b := range map[string][]byte{
		"qcow2": madeQcow2(3, math.MaxUint64), "vdi": madeVDI(1 << 63), "vhd": put(vhdFooter(3, 1<<63), 600, "x"),
		"vmdk": put(madeVMDK(soundDescriptor), 12, "\xff\xff\xff\xff\xff\xff\xff\xff"), "vhdx": madeVHDX(1<<63, 64<<10),
		"iso": put(madeISO(1), isoOffset+128, "\x00\x00"), "luks": put(madeLUKS(1), 104, "\xff"),
	} {
		if r := inspectData(b); r.VirtualSize != -1 || r.Format != name {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestCheckFormatComparesWithTheDeclaredFormat(t *testing.T) {
	for _, c := range []struct {
		file, declared string
		want           string // part of the error
	}{
		{"qcow2", "qcow2", ""},
		{"raw", "qcow2", `disk_format is "qcow2", but the content is raw`},
		{"gpt", "qcow2", `but the content is gpt`},
		{"vmdk", "vhd", `but the content is vmdk`},
		{"vhd fixed", "vhd", `but the content is gpt`},
		{"vhd fixed", "raw", ""},
		{"qcow2", "raw", ""},
		{"gpt", "raw", ""},
		{"gpt", "gpt", ""},
		{"raw", "gpt", "but the content is raw"},
		{"raw", "aki", ""},
		{"raw", "ploop", ""},
		{"qcow2", "ploop", `disk_format is "ploop", but the content is qcow2`},
		{"gpt", "ami", `disk_format is "ami", but the content is gpt`},
		{"qcow2 and iso", "iso", "more than one format: qcow2+iso"},
		{"qcow2 and iso", "raw", "more than one format"},
		{"iso and gpt", "iso", ""},
	} {
		err := inspectData(sampleFiles()[c.file]).CheckFormat(c.declared)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s as %s: %v, want %q", c.file, c.declared, err, c.want)
		}
	}
}

func TestCheckSafetyIgnoresChecksOfPartitionTablesOnly(t *testing.T) {
	all := []string{"mbr", "backing_file"}
	for _, c := range []struct {
		file    []byte
		ignored []string
		want    string
	}{
		{madeMBR(protective), nil, ""},
		{madeMBR(protective, bootable), nil, "gpt: mbr: there are partitions besides the protective one"},
		{madeMBR(protective, bootable), all, ""},
		{put(madeQcow2(3, 1), 8, "\x01"), all, `qcow2: backing_file: the image has a backing file; "qemu-img convert -O qcow2" includes its data`},
	} {
		var got string
		if err := inspectData(c.file).CheckSafety(c.ignored); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// The bytes of a large image must cost next to nothing once its headers passed.
func TestWritesAfterHeaderAllocateNothing(t *testing.T) {
	i := New()
	_, _ = i.Write(madeVHDX(1, 64<<10))
	block := make([]byte, 64<<10)
	_, _ = i.Write(block)
	if n := testing.AllocsPerRun(100, func() { _, _ = i.Write(block) }); n != 0 {
		t.Errorf("%v allocations a write", n)
	}
	if len(i.open) != 0 {
		t.Errorf("%d captures still open", len(i.open))
	}
	if n := i.memory(); n > maxMemory {
		t.Errorf("%d bytes kept", n)
	}
}

func (i *Inspector) memory() int {
	n := cap(i.tail.buf)
	for _, c := range []*capture{i.head, i.volume, i.descriptor, i.regions, i.metadata, i.diskSize} {
		n += cap(c.bytes())
	}
	return n
}

func BenchmarkWrite(b *testing.B) {
	block := make([]byte, 4<<20)
	i := New()
	b.SetBytes(int64(len(block)))
	for b.Loop() {
		_, _ = i.Write(block)
	}
}
