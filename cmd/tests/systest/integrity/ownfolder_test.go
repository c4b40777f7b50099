package integrity

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The image is larger than the memory, so its second chunk passes the memory, and each block is checked before it is
// sent. A fetch would send more of the chunk. The file keeps its time.
func TestFlippedBitInOwnFolderReachesNoClient(t *testing.T) {
	t.Parallel()
	const size, sound = 64 << 20, 5 << 20
	data := testkit.DataBytes(t, size)
	n := testenv.Glimpse(t, "cache.memory.size=16MiB", "cache.read_ahead=0")
	a := nodetest.On(t, n.API)
	id := createImageVersion(t, n, a, data, true)
	download := func() ([]byte, error) {
		resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
		defer resp.Body.Close()
		return io.ReadAll(resp.Body)
	}
	got, err := download()
	if err != nil || !bytes.Equal(got, data) {
		t.Fatalf("the download has %d bytes: %v", len(got), err)
	}

	file := nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id)
	st, err := os.Stat(file)
	testkit.Must(t, err)
	data[sound+12345] ^= 1
	testkit.Must(t, overwrite(file, data, true))
	testkit.Must(t, os.Chtimes(file, st.ModTime(), st.ModTime()))
	got, err = download()
	if err == nil || len(got) != sound {
		t.Errorf("the download has %d bytes, want those before the damaged block: %v", len(got), err)
	}
}
