package openstack

import (
	"bytes"
	"compress/gzip"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Promise: the memory of a node does not depend on the number and the size of its imports.
func TestTwentyImportsNeedLittleMemory(t *testing.T) {
	t.Parallel()
	const count, size = 20, 32 << 20
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, size)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}))
	defer web.Close()
	n := testenv.Glimpse(t, append(nodetest.ImportSettings, "cache.memory.size=512MiB", "import.max_parallel=20")...)
	a := nodetest.On(t, n.API)
	ids := make([]string, count)
	for i := range ids {
		ids[i] = a.Create("many", "raw")
	}
	var all sync.WaitGroup
	for _, id := range ids {
		all.Go(func() { a.ImportImage(id, nodetest.WebDownload(web.URL)) })
	}
	all.Wait()
	want := ""
	for _, id := range ids {
		a.CheckImport(id)
		hash, _ := a.Show(id)["os_hash_value"].(string)
		if want == "" {
			want = hash
			a.CheckDownload(id, file)
		}
		if hash != want || hash == "" {
			t.Errorf("image %s has the hash %s, not %s", id, hash, want)
		}
	}
	if peak := nodetest.PeakMiB(t, n); peak > 800 {
		t.Errorf("the node needs %d MiB", peak)
	}
}

// A failed import tells the user why, and the image can be imported again.
func TestImportFromHostileServers(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, append(nodetest.ImportSettings, "api.image_size_cap=4MiB", "import.plugins=[image_decompression]")...)
	a := nodetest.On(t, n.API)
	var packed bytes.Buffer // a server that compresses while it sends would be too slow on a busy machine
	z := gzip.NewWriter(&packed)
	_, err := z.Write(make([]byte, 1<<20))
	testkit.Must(t, errors.Join(err, z.Close()))
	behaviour := map[string]http.HandlerFunc{
		"/gone": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "hush", http.StatusNotFound) },
		"/short": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100000")
			_, _ = w.Write([]byte("short"))
		},
		"/endless": func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = w.Write(make([]byte, 1<<16))
			}
		},
		"/inside": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://127.0.0.2/latest/hush", http.StatusFound)
		},
		"/bomb": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(bytes.Repeat(packed.Bytes(), 100)) },
		"/good": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("good")) },
	}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { behaviour[r.URL.Path](w, r) }))
	defer web.Close()
	var id string
	for path, want := range map[string]string{
		"/gone": "404", "/short": "neither an ETag", "/endless": "size limit", "/inside": "redirects", "/bomb": "size limit",
	} {
		id = a.Create("hostile", "raw")
		a.ImportImage(id, nodetest.WebDownload(web.URL+path+"?signature=hush"))
		status, message := a.WaitForTasks(id)
		if status != "failure" || !strings.Contains(message, want) || strings.Contains(message, "hush") {
			t.Errorf("%s: %s, %q", path, status, message)
		}
		if m := a.Show(id); m["status"] != "queued" {
			t.Errorf("%s: the image is %v", path, m["status"])
		}
	}
	for _, uri := range []string{"http://127.0.0.2/latest", "http://2130706433/", "file:///etc/passwd", "http://localhost/"} {
		if code, body := a.Text("POST", "/v2/images/"+id+"/import", nodetest.WebDownload(uri), "Content-Type", "application/json"); code != http.StatusBadRequest {
			t.Errorf("%s: %d %s", uri, code, body)
		}
	}
	a.ImportImage(id, nodetest.WebDownload(web.URL+"/good"))
	a.CheckImport(id)
	if strings.Contains(n.Log(), "hush") {
		t.Errorf("a URL or a response is in the log: %s", n.Log())
	}
}
