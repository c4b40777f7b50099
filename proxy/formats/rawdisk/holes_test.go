package rawdisk

import (
	"context"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/holes"
)

// readHoles returns the holes of a disk, and the number of bytes that describe them.
func readHoles(t *testing.T, d *Disk) (m *holes.Map, encoded int) {
	t.Helper()
	m = new(holes.Map)
	for int64(m.Known()) < d.BlockCount() {
		b, err := d.ListHoles(t.Context(), int64(m.Known()))
		testkit.Must(t, err)
		testkit.Must(t, m.Append(b, uint32(d.BlockCount())))
		encoded += len(b)
	}
	return m, encoded
}

// checkHoles checks that all holes have only zeros.
func checkHoles(t *testing.T, d *Disk, want []byte) {
	t.Helper()
	m, _ := readHoles(t, d)
	for at := 0; at < len(want); at += BlockSize {
		if _, isHole := m.Find(uint32(at / BlockSize)); isHole && !chunk.IsZero(want[at:min(at+BlockSize, len(want))]) {
			t.Fatalf("block %d is a hole, but has data", at/BlockSize)
		}
	}
}

// The manifest of a raw image knows its chunks of zeros.
func TestHolesOfRawDiskComeFromManifest(t *testing.T) {
	const chunkSize = 4 << 20
	data := make([]byte, 5*chunkSize+100)
	copy(data, "data")
	copy(data[3*chunkSize:], "data")
	f := memoryFile(t.Name(), data)
	open := func() *Disk {
		d, err := newTestCache(t).Open(t.Context(), "raw", f)
		testkit.Must(t, err)
		return d
	}
	if b, err := open().ListHoles(t.Context(), 0); b != nil || err != nil {
		t.Errorf("before the image was hashed: %v, %v", b, err)
	}
	f.ChunkSize, f.Segment = chunkSize, func(context.Context, int) (chunk.Segment, error) {
		s := chunk.NewSegment(6)
		for i := range 6 {
			s.SetDigest(i, chunk.Digest{byte((i + 1) % 3 % 2)}) // chunks 0 and 3 have data
		}
		return s, nil
	}
	d := open()
	checkHoles(t, d, data)
	m, _ := readHoles(t, d)
	if end, isHole := m.Find(64); !isHole || end != 192 {
		t.Errorf("%v until %d", isHole, end)
	}
	if end, isHole := m.Find(256); !isHole || end != 321 {
		t.Errorf("%v until %d", isHole, end)
	}
}
