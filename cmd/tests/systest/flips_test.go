package systest

import (
	"bytes"
	"database/sql"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const diskFailures = `glimpse_chunk_verify_failures_total{source="disk"}`

// flippedCache is a node with two images in its disk cache. The test flips bits in the files
// of the cache.
type flippedCache struct {
	*testing.T
	n     *testenv.Node
	a     api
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

func (f *flippedCache) failures() int { return int(readMetric(f.T, f.n, diskFailures)) }

func (f *flippedCache) readAll() {
	f.Helper()
	for id, file := range f.files {
		f.a.checkDownload(id, file)
	}
	testkit.WaitUntil(f.T, "the disk has all", func() bool {
		return readMetric(f.T, f.n, `glimpse_cache_bytes{tier="disk"}`) >= 88<<20
	})
}

// flipBits flips a bit in each chunk file and in the other files of the cache. It returns
// the number of damaged chunks.
func (f *flippedCache) flipBits() (chunks int) {
	f.Helper()
	walkFolder(f.T, filepath.Join(f.n.Dir, "cache"), func(path string, d os.DirEntry) error {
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
		return flip(path, at, 1<<f.r.IntN(8))
	})
	return chunks
}

func flip(path string, at int64, bit byte) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		return err
	}
	b[0] ^= bit
	_, err = f.WriteAt(b[:], at)
	return err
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
	random(t, file, size)
	n := testenv.Glimpse(t, "audit.store_period=0s") // the test restores the data itself
	a := on(t, n.API)
	id := a.create("damaged", "raw")
	a.upload(id, file)
	stored := storedFile(t, filepath.Join(n.Dir, "images"), id)
	fired := 0
	for _, at := range []int64{0, 5<<20 + 1, size - 1} {
		n.Stop()
		testkit.Must(t, flip(stored, at, 16))
		fired++
		n.Start()
		resp := a.do("GET", "/v2/images/"+id+"/file", nil)
		got, err := io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if chunkEnd := min(size, (at>>22+1)<<22); resp.StatusCode == 200 && err == nil || got > chunkEnd-64<<10 {
			t.Errorf("flipped bit at %d: %s, %d bytes, %v", at, resp.Status, got, err)
		}
		waitForMetric(t, n, `glimpse_chunk_verify_failures_total{source="origin"}`, 1)
		testkit.Must(t, flip(stored, at, 16))
		a.checkDownload(id, file)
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
	random(t, file, 30<<20)
	testkit.Must(t, zero(file, 8<<20, 16<<20))
	n := testenv.Glimpse(t)
	a := on(t, n.API)
	id := a.create("manifest", "raw")
	a.upload(id, file)
	manifest := func() (b []byte) {
		db := registryOf(t, n)
		defer db.Close()
		testkit.Must(t, db.QueryRow("SELECT data FROM glimpse_manifest").Scan(&b))
		return b
	}
	good := manifest()
	fired := 0
	for range repetitions(3, 20) {
		n.Stop()
		bad := bytes.Clone(good)
		bad[draw.IntN(len(bad))] ^= 1 << draw.IntN(8)
		db := registryOf(t, n)
		_, err := db.Exec("UPDATE glimpse_manifest SET data = ?", bad)
		testkit.Must(t, err)
		testkit.Must(t, db.Close())
		fired++
		n.Start()
		a.checkDownload(id, file)
		testkit.WaitUntil(t, "the manifest is right again", func() bool { a.checkDownload(id, file); return bytes.Equal(manifest(), good) })
	}
	testkit.WaitForLines(t, n.Log, "manifest in the registry is damaged")
	t.Logf("%d flips", fired)
}

func registryOf(t *testing.T, n *testenv.Node) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(n.Dir, "registry.db")+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	return db
}
