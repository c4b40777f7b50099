package systest

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The image is larger than the memory, so its chunks pass the memory with only the fast check. The file keeps its time.
func TestFlippedBitInOwnFolderReachesNoClient(t *testing.T) {
	t.Parallel()
	const size, flipped = 64 << 20, 25<<20 + 12345
	data := testkit.DataBytes(t, size)
	n := testenv.Glimpse(t, "cache.memory.size=16MiB")
	a := on(t, n.API)
	id := createImageVersion(t, n, a, data, true)
	download := func() ([]byte, error) {
		resp := a.do("GET", "/v2/images/"+id+"/file", nil)
		defer resp.Body.Close()
		return io.ReadAll(resp.Body)
	}
	evicted := func() float64 { return readMetric(t, n, `glimpse_cache_evicted_bytes_total{tier="memory"}`) }
	// A busy machine makes the folder look slow, and the node then reads ahead into its memory.
	testkit.WaitUntil(t, "a download passes the memory", func() bool {
		before := evicted()
		got, err := download()
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("the download has %d bytes: %v", len(got), err)
		}
		return before > 0 && evicted()-before < size/2
	})

	file := storedFile(t, filepath.Join(n.Dir, "images"), id)
	st, err := os.Stat(file)
	testkit.Must(t, err)
	data[flipped] ^= 1
	testkit.Must(t, overwrite(file, data, true))
	testkit.Must(t, os.Chtimes(file, st.ModTime(), st.ModTime()))
	got, err := download()
	if err == nil || len(got) >= 28<<20 {
		t.Errorf("the download of the damaged file has %d bytes: %v", len(got), err)
	}
}
