//go:build servers

package node

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// Eight clients download an image that is not cached. The test traces system calls to count
// the reads from the store.
func TestConcurrentDownloadsReadStoreOnce(t *testing.T) {
	const size = 128 << 20
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, size)
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id := a.Create("storm", "raw")
	a.Upload(id, file)
	n.Stop()
	n.Start() // the memory cache is empty, and the disk cache does not store images of local stores

	trace := testenv.Strace(t, n.PID(), testenv.Reads)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
			defer resp.Body.Close()
			f, err := os.Open(file)
			if err != nil {
				t.Error(err)
				return
			}
			defer f.Close()
			if err := nodetest.CompareStreams(resp.Body, f); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	got := trace.BytesRead(filepath.Join(n.Dir, "images"))
	t.Logf("origin: %d bytes for %d, %.3fx", got, size, float64(got)/size)
	if got != size {
		t.Errorf("the origin sent %d bytes of %d: %.3fx", got, size, float64(got)/size)
	}
}
