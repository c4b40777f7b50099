package hostdisk_test

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"

	"go.uber.org/goleak"
)

const (
	imageID = "5a3c2a0e-6c2c-4c6b-8f0a-2f6d3c1f7a11"
	block   = imageapi.BlockSize
)

func TestMain(m *testing.M) {
	if folder := os.Getenv("HOSTDISK_TEST_WRITER"); folder != "" {
		writeUntilKilled(folder)
	}
	goleak.VerifyTestMain(m)
}

// diskName is the SHA-1 sum of the image's id.
var diskName = func() string {
	sum := sha1.Sum([]byte(imageID))
	return hex.EncodeToString(sum[:])
}()

// newContent returns random data with some blocks of zeros. The last block is short.
func newContent(blocks int) []byte {
	data := make([]byte, blocks*block-block/2-100)
	rand.NewChaCha8([32]byte{1}).Read(data)
	for first := 3 * block; first+2*block < len(data); first += 10 * block {
		clear(data[first : first+2*block])
	}
	return data
}

func newConfig(folder string, source hostdisk.Source) hostdisk.Config {
	return hostdisk.Config{Folder: folder, Source: source, Log: slog.New(slog.DiscardHandler)}
}

func openStore(t testing.TB, folder string, source hostdisk.Source) *hostdisk.Store {
	t.Helper()
	s, err := hostdisk.Open(newConfig(folder, source))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return s
}

// openDisk opens the disk of the test image in a new store.
func openDisk(t testing.TB, folder string, source hostdisk.Source) (*hostdisk.Store, *hostdisk.Disk) {
	t.Helper()
	s := openStore(t, folder, source)
	d, err := s.OpenImage(t.Context(), imageID)
	testkit.Must(t, err)
	return s, d
}

// checkRead reads a range and compares it with the content.
func checkRead(t testing.TB, d *hostdisk.Disk, content []byte, off, n int) {
	t.Helper()
	got := make([]byte, n)
	if _, err := d.ReadAt(t.Context(), got, int64(off)); err != nil {
		t.Errorf("read of %d bytes at %d: %v", n, off, err)
	} else if !bytes.Equal(got, content[off:off+n]) {
		t.Errorf("wrong data at %d", off)
	}
}

func newSource(content []byte) *disktest.Source {
	var s disktest.Source
	s.Add(imageID, content)
	return &s
}

// countRequested returns how often each block was requested.
func countRequested(s *disktest.Source) map[uint32]int {
	n := map[uint32]int{}
	for _, list := range s.Requests() {
		for _, b := range list {
			n[b]++
		}
	}
	return n
}
