package hostdisk_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
)

// newThinSource returns a source that knows the holes of its disk: all blocks except for 3 and 900 to 909 of 1,000.
// The wait for the holes has a limit. So tests that need them use synctest, whose clock stands still during a slow write.
func newThinSource() (*disktest.Source, []byte) {
	content := make([]byte, 1000*block-100)
	copy(content[3*block:4*block], newContent(2))
	copy(content[900*block:910*block], newContent(12)[:3*block])
	copy(content[903*block:910*block], newContent(12)[5*block:])
	s := newSource(content)
	s.SetHoles(true)
	return s, content
}

func awaitFile(t *testing.T, name, want string) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		b, _ := os.ReadFile(name)
		return string(b) == want, fmt.Sprintf("%s contains %q, want %q", name, b, want)
	})
}

func TestHolesAreNeitherRequestedNorStored(t *testing.T) {
	synctest.Test(t, testHolesAreNeitherRequestedNorStored)
}

func testHolesAreNeitherRequestedNorStored(t *testing.T) {
	source, content := newThinSource()
	folder := t.TempDir()
	s, err := hostdisk.Open(newConfig(folder, source))
	testkit.Must(t, err)
	d, err := s.OpenImage(t.Context(), imageID)
	testkit.Must(t, err)
	d.Complete()
	const thin = "done except for holes\n"
	awaitFile(t, filepath.Join(folder, diskName, "completion"), thin)
	if got := source.Requests(); len(got) != 1 || !slices.Equal(got[0], []uint32{3, 900, 901, 902, 903, 904, 905, 906, 907, 908, 909}) {
		t.Errorf("requested blocks: %d", got)
	}
	if size := s.StoredSize(diskName); size < 10*block || size > 13*block {
		t.Errorf("%d bytes are stored", size)
	}
	testkit.Must(t, s.Close())

	source.SetDown(true) // the next process knows the holes without the nodes
	_, d = openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
	for _, c := range []struct {
		off, end int
		isHole   bool
	}{{0, 3 * block, true}, {5, 3 * block, true}, {3 * block, 4 * block, false}, {4 * block, 900 * block, true}, {910 * block, len(content), true}} {
		if end, isHole := d.FindExtent(t.Context(), int64(c.off)); int(end) != c.end || isHole != c.isHole {
			t.Errorf("extent at %d: %v until %d, want %v until %d", c.off, isHole, end, c.isHole, c.end)
		}
	}
	if len(source.Requests()) != 1 {
		t.Errorf("requests after the restart: %d", source.Requests()[1:])
	}
}

// Earlier versions have stored zeros with checksums, and earlier nodes don't know holes.
func TestStoredZerosAreHoles(t *testing.T) {
	source, content := newThinSource()
	source.SetHoles(false)
	folder := t.TempDir()
	_, d := openDisk(t, folder, source)
	if end, isHole := d.FindExtent(t.Context(), 0); isHole || int(end) != len(content) {
		t.Errorf("before the data has arrived: %v until %d", isHole, end)
	}
	d.Complete()
	awaitFile(t, filepath.Join(folder, diskName, "completion"), "done\n")
	for off, want := range map[int]int{0: 3, 4 * block: 900, 910 * block: 999} {
		if end, isHole := d.FindExtent(t.Context(), int64(off)); !isHole || int(end) != want*block {
			t.Errorf("at %d: %v until %d, want a hole until %d", off, isHole, end, want*block)
		}
	}
}

// Without the file, the blocks in holes are missing.
func TestDamagedHolesAreFetchedAgain(t *testing.T) {
	synctest.Test(t, testDamagedHolesAreFetchedAgain)
}

func testDamagedHolesAreFetchedAgain(t *testing.T) {
	source, content := newThinSource()
	folder := t.TempDir()
	s, err := hostdisk.Open(newConfig(folder, source))
	testkit.Must(t, err)
	d, err := s.OpenImage(t.Context(), imageID)
	testkit.Must(t, err)
	d.Complete()
	file := filepath.Join(folder, diskName, "completion")
	awaitFile(t, file, "done except for holes\n")
	testkit.Must(t, s.Close())
	testkit.Must(t, os.WriteFile(filepath.Join(folder, diskName, "holes"), []byte("damaged"), 0o600))
	source.SetHoles(false)
	_, d = openDisk(t, folder, source)
	awaitFile(t, file, "done\n")
	source.SetDown(true)
	checkRead(t, d, content, 0, len(content))
}

func TestCopyNeedsFewRequests(t *testing.T) {
	synctest.Test(t, testCopyNeedsFewRequests)
}

func testCopyNeedsFewRequests(t *testing.T) {
	for _, thin := range []bool{false, true} {
		content := newContent(1000)
		if thin { // a hole after each 4 blocks
			for off := 0; off < len(content)-8*block; off += 8 * block {
				clear(content[off+4*block : off+8*block])
			}
		}
		source := newSource(content)
		source.SetHoles(thin)
		_, d := openDisk(t, t.TempDir(), source)
		for off := 0; off < len(content); off += 2 * block {
			if end, isHole := d.FindExtent(t.Context(), int64(off)); !isHole || int(end) < off+2*block {
				checkRead(t, d, content, off, min(2*block, len(content)-off))
			}
		}
		if n := len(source.Requests()); n > 50 {
			t.Errorf("thin %v: %d requests for 1,000 blocks", thin, n)
		}
	}
}
