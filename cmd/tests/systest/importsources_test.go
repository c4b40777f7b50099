package systest

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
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
)

// importSettings allow the import from web servers of the test.
var importSettings = []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}

// webDownload returns the import request for a URL.
func webDownload(url string) string {
	return fmt.Sprintf(`{"method": {"name": "web-download", "uri": %q}}`, url)
}

// waitForTasks waits until all tasks of an image have ended. It returns the status and the
// message of the first in the list.
func (a api) waitForTasks(id string) (status, message string) {
	a.t.Helper()
	testkit.Eventually(a.t, func() (bool, string) {
		code, body := a.text("GET", "/v2/images/"+id+"/tasks", "")
		var list struct {
			Tasks []struct{ Status, Message string }
		}
		if err := json.Unmarshal([]byte(body), &list); err != nil || code != http.StatusOK || len(list.Tasks) == 0 {
			a.t.Fatalf("tasks: %d %s", code, body)
		}
		ended := 0
		for _, t := range list.Tasks {
			if t.Status == "success" || t.Status == "failure" {
				ended++
			}
		}
		status, message = list.Tasks[0].Status, list.Tasks[0].Message
		return ended == len(list.Tasks), "the end of the tasks " + body
	})
	return status, message
}

func (a api) checkImport(id string) {
	a.t.Helper()
	_, message := a.waitForTasks(id)
	if m := a.show(id); m["status"] != "active" {
		a.t.Fatalf("the image is %v: %s", m["status"], message)
	}
}

// Promise: the memory of a node does not depend on the number and the size of its imports.
func TestTwentyImportsNeedLittleMemory(t *testing.T) {
	t.Parallel()
	const count, size = 20, 32 << 20
	file := filepath.Join(t.TempDir(), "image")
	random(t, file, size)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}))
	defer web.Close()
	n := testenv.Glimpse(t, append(importSettings, "cache.memory.size=512MiB", "import.max_parallel=20")...)
	a := on(t, n.API)
	ids := make([]string, count)
	for i := range ids {
		ids[i] = a.create("many", "raw")
	}
	var all sync.WaitGroup
	for _, id := range ids {
		all.Go(func() { a.importImage(id, webDownload(web.URL)) })
	}
	all.Wait()
	want := ""
	for _, id := range ids {
		a.checkImport(id)
		hash, _ := a.show(id)["os_hash_value"].(string)
		if want == "" {
			want = hash
			a.checkDownload(id, file)
		}
		if hash != want || hash == "" {
			t.Errorf("image %s has the hash %s, not %s", id, hash, want)
		}
	}
	if peak := peakMiB(t, n); peak > 800 {
		t.Errorf("the node needs %d MiB", peak)
	}
}

// A failed import tells the user why, and the image can be imported again.
func TestImportFromHostileServers(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, append(importSettings, "api.image_size_cap=4MiB", "import.plugins=[image_decompression]")...)
	a := on(t, n.API)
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
		id = a.create("hostile", "raw")
		a.importImage(id, webDownload(web.URL+path+"?signature=hush"))
		status, message := a.waitForTasks(id)
		if status != "failure" || !strings.Contains(message, want) || strings.Contains(message, "hush") {
			t.Errorf("%s: %s, %q", path, status, message)
		}
		if m := a.show(id); m["status"] != "queued" {
			t.Errorf("%s: the image is %v", path, m["status"])
		}
	}
	for _, uri := range []string{"http://127.0.0.2/latest", "http://2130706433/", "file:///etc/passwd", "http://localhost/"} {
		if code, body := a.text("POST", "/v2/images/"+id+"/import", webDownload(uri), "Content-Type", "application/json"); code != http.StatusBadRequest {
			t.Errorf("%s: %d %s", uri, code, body)
		}
	}
	a.importImage(id, webDownload(web.URL+"/good"))
	a.checkImport(id)
	if strings.Contains(n.Log(), "hush") {
		t.Errorf("a URL or a response is in the log: %s", n.Log())
	}
}
