package integrity

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

const diskFailures = `glimpse_chunk_verify_failures_total{source="disk"}`

// flippedCache is a node with two images in its disk cache. The test flips bits in the files
// of the cache.
type flippedCache struct {
	*testing.T
	n     *testenv.Node
	a     nodetest.API
	files map[string]string // of each image
	r     *rand.Rand
	found int // metric value of the processes that have ended
}

// restart restarts the node, which clears the memory cache.
func (f *flippedCache) restart(end func()) {
	f.Helper()
	f.end(end)
	f.n.Start()
}

// end ends the node, and keeps the number of flips that it has found.
func (f *flippedCache) end(stop func()) {
	f.Helper()
	f.found += f.failures()
	stop()
}

func (f *flippedCache) failures() int { return int(nodetest.ReadMetric(f.T, f.n, diskFailures)) }

func (f *flippedCache) readAll() {
	f.Helper()
	for id, file := range f.files {
		f.a.CheckDownload(id, file)
	}
	testkit.WaitUntil(f.T, "the disk has all", func() bool {
		return nodetest.ReadMetric(f.T, f.n, `glimpse_cache_bytes{tier="disk"}`) >= 88<<20
	})
}

// flipBits flips a bit in each chunk file and in the other files of the cache. It returns
// the number of damaged chunks.
func (f *flippedCache) flipBits() (chunks int) {
	f.Helper()
	nodetest.WalkFolder(f.T, filepath.Join(f.n.Dir, "cache"), func(path string, d os.DirEntry) error {
		if d.IsDir() || strings.Contains(d.Name(), "lock") || d.Name() == "clean" {
			return nil
		}
		info, err := d.Info()
		if err != nil || info.Size() == 0 {
			return err
		}
		at := f.r.Int64N(info.Size())
		if isChunk := strings.Count(d.Name(), "-") == 2; isChunk {
			chunks++
			if f.r.IntN(2) == 0 { // the trailer
				at = info.Size() - 1 - f.r.Int64N(200)
			}
		}
		return faulttest.FlipBit(path, at, 1<<f.r.IntN(8))
	})
	return chunks
}

func zero(path string, from, to int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(make([]byte, to-from), from)
	return err
}

// A bit flips in the store. The manifest reveals it: the node cancels the response, logs the
// error and counts it. After the bit is repaired, downloads work again.
func TestFlippedBitInStoreIsReportedAndNotServed(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "in")
	const size = 20 << 20
	nodetest.WriteRandom(t, file, size)
	n := testenv.Glimpse(t, "audit.store_period=0s") // the test restores the data itself
	a := nodetest.On(t, n.API)
	id := a.Create("damaged", "raw")
	a.Upload(id, file)
	stored := nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id)
	fired := 0
	for _, at := range []int64{0, 5<<20 + 1, size - 1} {
		n.Stop()
		testkit.Must(t, faulttest.FlipBit(stored, at, 16))
		fired++
		n.Start()
		resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
		got, err := io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if chunkEnd := min(size, (at>>22+1)<<22); resp.StatusCode == 200 && err == nil || got > chunkEnd-64<<10 {
			t.Errorf("flipped bit at %d: %s, %d bytes, %v", at, resp.Status, got, err)
		}
		nodetest.WaitForMetric(t, n, `glimpse_chunk_verify_failures_total{source="origin"}`, 1)
		testkit.Must(t, faulttest.FlipBit(stored, at, 16))
		a.CheckDownload(id, file)
	}
	testkit.WaitForLines(t, n.Log, "wrong digest")
	t.Logf("%d flips at the origin", fired)
}

// Bits flip in the manifests in the database. The node still serves correct data and creates
// new manifests.
func TestFlippedBitInManifestIsRepaired(t *testing.T) {
	t.Parallel()
	draw := testkit.Rand(t)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 30<<20)
	testkit.Must(t, zero(file, 8<<20, 16<<20))
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id := a.Create("manifest", "raw")
	a.Upload(id, file)
	manifest := func() (b []byte) {
		db := nodetest.RegistryOf(t, n)
		defer db.Close()
		testkit.Must(t, db.QueryRow("SELECT data FROM glimpse_manifest").Scan(&b))
		return b
	}
	good := manifest()
	fired := 0
	for range nodetest.Repetitions(3, 20) {
		n.Stop()
		bad := bytes.Clone(good)
		bad[draw.IntN(len(bad))] ^= 1 << draw.IntN(8)
		db := nodetest.RegistryOf(t, n)
		_, err := db.Exec("UPDATE glimpse_manifest SET data = ?", bad)
		testkit.Must(t, err)
		testkit.Must(t, db.Close())
		fired++
		n.Start()
		a.CheckDownload(id, file)
		testkit.WaitUntil(t, "the manifest is right again", func() bool { a.CheckDownload(id, file); return bytes.Equal(manifest(), good) })
	}
	testkit.WaitForLines(t, n.Log, "manifest in the registry is damaged")
	t.Logf("%d flips", fired)
}
