//go:build servers

package mount

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"glimpse/bench/testkit"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// openDirect opens the disk of an image as qemu does with cache=none.
func (m *testMount) openDirect(t *testing.T, image string) *os.File {
	t.Helper()
	m.setState(t, diskName(image), true)
	f, err := os.OpenFile(filepath.Join(m.dir, diskName(image)), unix.O_DIRECT, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// readParked returns the format of the shared memory, and the number of parked reads.
func (m *testMount) readParked(t *testing.T) (format uint32, reads int) {
	t.Helper()
	memory, err := os.Open(m.descriptorOfKeeper(t, requestsLink))
	testkit.Must(t, err)
	defer memory.Close()
	header, table := make([]byte, 12), make([]byte, parkedSize)
	_, errHeader := memory.ReadAt(header, 0)
	_, errTable := memory.ReadAt(table, slotsEnd)
	testkit.Must(t, errors.Join(errHeader, errTable))
	for e := range slices.Chunk(table, int(unsafe.Sizeof(fuse.ReadIn{}))) {
		if binary.NativeEndian.Uint32(e) != 0 {
			reads++
		}
	}
	return binary.NativeEndian.Uint32(header[8:]), reads
}

func TestManyWaitingReadsStopNoOtherFile(t *testing.T) {
	t.Setenv("GOGC", "100") // each collection scans the stacks of all waiting reads
	m := newTestMount(t)
	sick, healthy := m.openDirect(t, "sick"), m.openDirect(t, "healthy")
	m.setState(t, diskName("sick")+".outage", true)
	awaitParked := func(want int) {
		t.Helper()
		testkit.WaitUntil(t, "the parked reads", func() bool { _, n := m.readParked(t); return n == want })
	}
	const waiting = maxRequests + 100
	buffer, err := unix.Mmap(-1, 0, waiting*maxData, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	testkit.Must(t, err)
	var reads sync.WaitGroup
	reads.Go(func() { readContent(t, sick, buffer, 1<<30) })
	awaitParked(waiting - maxReadsInSlots)
	if format, _ := m.readParked(t); format != parkedFormat {
		t.Error("an earlier version would take over the mount, and never answer the parked reads")
	}

	killed := startRead(t, sick.Name(), "iflag=direct")
	awaitParked(waiting - maxReadsInSlots + 1)
	_ = killed.Process.Kill()
	_ = killed.Wait()
	awaitParked(waiting - maxReadsInSlots)
	for range 2 {
		readContent(t, healthy, alignedMemory(t), 1<<30)
		testkit.Must(t, downloadFile(filepath.Join(m.dir, "file")))
		m.killWorker(t)
	}
	m.setState(t, diskName("sick")+".outage", false)
	reads.Wait()
	testkit.WaitUntil(t, "the format of earlier versions", func() bool {
		format, n := m.readParked(t)
		return format == requestFormat && n == 0
	})
}
