package direct

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// alignedMemory returns memory that begins at a page boundary.
func alignedMemory(t *testing.T, size int) []byte {
	t.Helper()
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(b) })
	return b
}

// newFile returns a File that tries direct writes on any file system. supported is true if this
// file system must accept them.
func newFile(t *testing.T) (f *os.File, a *File, supported bool) {
	t.Helper()
	var err error
	f, err = os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	a = New(f)
	supported, a.supported = a.supported, true
	return f, a, supported
}

func TestDirectAndBufferedWritesMix(t *testing.T) {
	f, a, supported := newFile(t)
	mem := alignedMemory(t, 1<<20)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range mem {
		mem[i] = byte(r.Uint32())
	}
	var want []byte
	went := map[bool]int{}
	for range 200 {
		from, size := 0, r.IntN(512<<10)
		if r.IntN(3) == 0 {
			from = r.IntN(1 << 10)
		}
		if r.IntN(2) == 0 { // ends at a boundary, so that the next write may be direct
			size += alignment - (len(want)+size)%alignment
		}
		p := mem[from : from+size]
		n, err := a.WriteAt(p, int64(len(want)))
		if err != nil || n != len(p) {
			t.Fatalf("%d of %d bytes: %v", n, len(p), err)
		}
		want = append(want, p...)
		went[a.enabled]++
	}
	if supported && went[true] == 0 || went[false] == 0 {
		t.Errorf("number of direct and other writes: %v", went)
	}
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has wrong data: %v", err)
	}
}

func TestRejectedDirectWriteUsesPageCache(t *testing.T) {
	f, a, _ := newFile(t)
	mem := alignedMemory(t, 256<<10)
	for i := range mem {
		mem[i] = 7
	}
	n, err := a.writeDirect(mem[1:1+alignment], 0) // unaligned, as for a device with larger blocks
	if n != 0 || err != nil || a.supported {
		t.Fatalf("%d %v, still direct: %v", n, err, a.supported)
	}
	if n, err := a.WriteAt(mem, 0); n != len(mem) || err != nil {
		t.Fatal(n, err)
	}
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, mem) {
		t.Errorf("the file has wrong data: %v", err)
	}
}
