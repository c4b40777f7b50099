package integrity

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A file in the store is overwritten or replaced during a download. A complete download
// contains either the old or the new version and never parts of both. All other downloads
// are cancelled or rejected.
func TestDownloadNeverMixesVersionsOfOverwrittenFile(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	old, fresh := testkit.DataBytes(t, size), testkit.DataBytes(t, size)
	for name, manifest := range map[string]bool{"with a manifest": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			n := testenv.Glimpse(t, "stores.main.rate_limit=40MiB", "cache.memory.size=64MiB")
			a := nodetest.On(t, n.API)
			seed := testkit.Seed(t)
			r := rand.New(rand.NewPCG(seed, 0))
			during := 0
			results := map[string]int{}
			for i := range nodetest.Repetitions(8, 60) {
				id := createImageVersion(t, n, a, old, manifest)
				file := nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id)
				resp, err := http.Get(n.URL("/v2/images/" + id + "/file"))
				testkit.Must(t, err)
				after := r.Int64N(size)
				got := make([]byte, 0, size+bytes.MinRead)
				got, err = readUpTo(resp.Body, got, after)
				testkit.Must(t, err)
				testkit.Must(t, overwrite(file, fresh, i%2 == 0))
				if int64(len(got)) < size {
					during++
				}
				got, err = readUpTo(resp.Body, got, size)
				resp.Body.Close()
				results[classifyDownload(t, seed, got, err, old, fresh)]++

				// A later download returns one version, or is rejected.
				resp, err = http.Get(n.URL("/v2/images/" + id + "/file"))
				testkit.Must(t, err)
				if resp.StatusCode == http.StatusOK {
					got, err = readUpTo(resp.Body, got[:0], size)
					classifyDownload(t, seed, got, err, old, fresh)
				}
				resp.Body.Close()
				if code, body := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
					t.Fatal(code, body)
				}
			}
			t.Logf("%d overwrites, %d during a download: %v", nodetest.Repetitions(8, 60), during, results)
			if during == 0 {
				t.Error("no change happened during a download")
			}
		})
	}
}

// classifyDownload returns the version that was received. It fails if a complete download
// contains parts of both versions.
func classifyDownload(t *testing.T, seed uint64, got []byte, err error, old, fresh []byte) string {
	t.Helper()
	switch {
	case bytes.Equal(got, old) && err == nil:
		return "old"
	case bytes.Equal(got, fresh) && err == nil:
		return "new"
	case len(got) < len(old):
		return "cut"
	}
	t.Errorf("seed %d: a complete response is neither version (%v)", seed, err)
	return "mixed"
}

// readUpTo reads until got has this length, or until the end.
func readUpTo(from io.Reader, got []byte, upTo int64) ([]byte, error) {
	b := bytes.NewBuffer(got)
	b.Grow(int(upTo) - len(got) + bytes.MinRead)
	_, err := b.ReadFrom(io.LimitReader(from, upTo-int64(len(got))))
	return b.Bytes(), err
}

// createImageVersion creates an active image. It is uploaded, or it has no hash, like an
// image of an old Glance.
func createImageVersion(t *testing.T, n *testenv.Node, a nodetest.API, data []byte, manifest bool) (id string) {
	t.Helper()
	id = a.Create("v", "raw")
	if manifest {
		file := filepath.Join(t.TempDir(), "in")
		testkit.Must(t, os.WriteFile(file, data, 0o600))
		a.Upload(id, file)
		n.Stop() // clears the memory cache
		n.Start()
		return id
	}
	file := filepath.Join(n.Dir, "images", id)
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	nodetest.ActivateAt(t, n, id, "main", "file://"+file, len(data))
	return id
}

// overwrite changes a file in place, or replaces it by another file.
func overwrite(file string, data []byte, inPlace bool) error {
	if inPlace {
		f, err := os.OpenFile(file, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.Write(data)
		return err
	}
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	if err := os.Rename(file+".new", file); err != nil {
		return fmt.Errorf("overwrite: %w", err)
	}
	return nil
}
