//go:build long

package stores

import (
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The image has 10 GiB with 100 MiB of data. The test reads a range.
func TestSparseImageOf10GiB(t *testing.T) {
	testenv.Need(t, "curl")
	file := filepath.Join(t.TempDir(), "sparse")
	f, err := os.Create(file)
	testkit.Must(t, err)
	testkit.Must(t, f.Truncate(10<<30))
	for i := range int64(10) {
		_, err := f.Seek(i<<30+i*1000, io.SeekStart)
		testkit.Must(t, err)
		_, err = io.CopyN(f, testkit.Data(t), 10<<20)
		testkit.Must(t, err)
	}
	testkit.Must(t, f.Close())
	n := testenv.Glimpse(t, "stores.main.thin_provisioning=true", "stores.main.cache=on")
	a := nodetest.On(t, n.API)
	id := a.Create("sparse", "raw")
	testenv.Run(t, nil, "curl", "--fail", "-sS", "-T", file, "-H", "Content-Type: application/octet-stream", n.URL("/v2/images/"+id+"/file"))
	n.Stop()
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
	n.Start()
	for _, off := range []int64{0, 1<<30 + 1000, 5<<30 + 5000 + 9<<20, 10<<30 - 1<<20} {
		want := make([]byte, 1<<20)
		f, err := os.Open(file)
		testkit.Must(t, err)
		_, err = f.ReadAt(want, off)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		got := nodetest.RangeOf(a, id, off, 1<<20)
		if string(got) != string(want) {
			t.Errorf("wrong data from offset %d", off)
		}
	}
	testenv.Run(t, nil, "curl", "--fail", "-sS", "-o", file+".back", n.URL("/v2/images/"+id+"/file"))
	testenv.Run(t, nil, "cmp", file, file+".back")
}

// An image of up to 50 GiB with unknown size is uploaded to a store of each driver. The node needs
// no more memory than for a small image, and the hash is correct.
func TestUploadOf50GiBUsesLittleMemory(t *testing.T) {
	largest := int64(1 << 30) // the short test run uses a smaller image
	if os.Getenv("GLIMPSE_LONG") != "" {
		largest = 50 << 30
	}
	stores, sets := largeStores(t)
	start := testenv.Glimpse
	if slices.Contains(stores, "ceph") {
		start = testenv.CephGlimpse
	}
	n := start(t, sets...)
	hashes := map[int64]string{}
	upload := func(t *testing.T, store string) {
		a := nodetest.On(t, n.API)
		size := largest
		// These servers write the zeros to the disk. The size is still more than twice their limit for one request.
		if store == "swift" || store == "s3" {
			size = min(size, 12<<30)
		}
		if hashes[size] == "" {
			sum := sha512.New()
			_, err := io.Copy(sum, &sparseReader{size: size})
			testkit.Must(t, err)
			hashes[size] = hex.EncodeToString(sum.Sum(nil))
		}
		id := a.Create("large in "+store, "raw")
		begin := time.Now()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, n.URL("/v2/images/"+id+"/file"), io.MultiReader(&sparseReader{size: size}))
		testkit.Must(t, err)
		req.Header.Set("Content-Type", "application/octet-stream")
		req.Header.Set("X-Image-Meta-Store", store)
		resp, err := http.DefaultClient.Do(req)
		testkit.Must(t, err)
		text, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusNoContent {
			t.Fatalf("%s: %s %s", store, resp.Status, text)
		}
		m := a.Show(id)
		if m["os_hash_value"] != hashes[size] || fmt.Sprint(m["size"]) != fmt.Sprint(float64(size)) {
			t.Errorf("%s: %v bytes with the hash %v", store, m["size"], m["os_hash_value"])
		}
		peak := nodetest.PeakMiB(t, n)
		t.Logf("%s: %d GiB in %v, at most %d MiB of memory", store, size>>30, time.Since(begin).Round(time.Second), peak)
		if peak > 256+192 { // the buffers and the normal memory of a node
			t.Errorf("%s: %d MiB of memory", store, peak)
		}
		if code, body := a.Text("DELETE", "/v2/images/"+id, ""); code != http.StatusNoContent {
			t.Error(code, body)
		}
	}
	for _, store := range stores { // each subtest has its own time limit
		t.Run(store, func(t *testing.T) { upload(t, store) })
	}
}
