package operations

import (
	"bytes"
	"testing"

	"glimpse/registry/image"
)

// header returns a file that begins with data and is long enough to be inspected.
func header(data string) []byte { return append([]byte(data), make([]byte, 4096-len(data))...) }

// The expected results were measured by running set_data of Glance (July 2026) with this
// content and these formats. One thing differs: with require_image_format_match=false,
// Glance accepts an unsafe file if its format is neither the declared one nor raw.
func TestContentIsCheckedWhateverFormatIsDeclared(t *testing.T) {
	const version3 = "QFI\xfb\x00\x00\x00\x03"
	partition := make([]byte, 66)
	partition[4], partition[64], partition[65] = 0x83, 0x55, 0xaa
	files := map[string][]byte{
		"raw":         header("some data"),
		"qcow2":       header(version3 + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x20\x00"),
		"backed":      header(version3 + "\x00\x00\x00\x00\x00\x00\x02\x00"),
		"disk":        header(string(make([]byte, 446)) + string(partition)),
		"no-table":    header(string(make([]byte, 510)) + "\x55\xaa"),
		"two-formats": header("QFI\xfb\x00\x00\x00\x03" + string(make([]byte, 0x38)) + "\x7f\x10\xda\xbe"),
	}
	const refused = -1
	for _, c := range []struct {
		file, disk, container string
		strict, lax           int64 // the virtual size (0: unknown) with require_image_format_match true and false
	}{
		{"raw", "raw", "bare", 4096, 4096},
		{"raw", "ami", "bare", 0, 0},
		{"raw", "qcow2", "bare", refused, 0},
		{"qcow2", "qcow2", "bare", 8192, 8192},
		{"qcow2", "raw", "bare", 4096, 4096},
		{"qcow2", "ploop", "bare", refused, 0},
		{"qcow2", "vmdk", "bare", refused, 0},
		{"backed", "qcow2", "bare", refused, refused},
		{"backed", "raw", "bare", refused, refused},
		{"backed", "ami", "bare", refused, refused},
		{"backed", "ploop", "bare", refused, refused},
		{"backed", "iso", "bare", refused, refused},
		{"backed", "ami", "ami", 0, 0},
		{"backed", "qcow2", "ovf", 0, 0},
		{"disk", "raw", "bare", 4096, 4096},
		{"disk", "ami", "bare", refused, 0},
		{"no-table", "raw", "bare", refused, refused},
		{"no-table", "aki", "bare", refused, 0},
		{"no-table", "ari", "bare", refused, 0},
		{"no-table", "ami", "bare", refused, refused},
		{"backed", "aki", "bare", refused, refused},
		{"two-formats", "raw", "bare", refused, 0},
	} {
		for _, strict := range []bool{true, false} {
			b := newBench(t, func(o *settings) { o.RequireFormatMatch = strict })
			m := b.queued(func(m *image.Image) { m.DiskFormat, m.ContainerFormat = &c.disk, &c.container })
			m, err := b.upload(m, bytes.NewReader(files[c.file]), -1)
			want, got := c.lax, int64(0)
			if strict {
				want = c.strict
			}
			switch {
			case image.KindOf(err) == image.Unsupported:
				got = refused
			case err != nil:
				t.Fatal(err)
			case m.VirtualSize != nil:
				got = *m.VirtualSize
			}
			if got != want {
				t.Errorf("%s as %s/%s, match required %v: virtual size %d, want %d (%v)", c.file, c.disk, c.container, strict, got, want, err)
			}
		}
	}
}

func TestUnusualPartitionTableIsAcceptedIfConfigured(t *testing.T) {
	b := newBench(t, func(c *settings) { c.IgnoredGPTChecks = []string{"mbr"} })
	if _, err := b.upload(b.queued(nil), bytes.NewReader(header(string(make([]byte, 510))+"\x55\xaa")), -1); err != nil {
		t.Error(err)
	}
}
