package integrity

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func read(t *testing.T, n *testenv.Node, store string) float64 {
	t.Helper()
	return nodetest.ReadMetric(t, n, fmt.Sprintf("glimpse_origin_read_bytes_total{for=\"fill\",store=%q}", store))
}

// One of two copies on disk is damaged. The node reads the other copy and sends correct
// data.
func TestDamagedChunkIsReadFromSecondStore(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	n := testenv.Glimpse(t, "stores.spare.type=file", "stores.spare.path=spare", "stores.main.weight=10")
	a := nodetest.On(t, n.API)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, size)
	id := a.Create("two", "raw")
	a.Upload(id, file)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	spare := filepath.Join(n.Dir, "spare", id)
	testkit.Must(t, os.WriteFile(spare, data, 0o600))
	nodetest.ActivateAt(t, n, id, "spare", "file://"+spare, size)
	n.Stop()
	f, err := os.OpenFile(nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id), os.O_RDWR, 0)
	testkit.Must(t, err)
	st, err := f.Stat()
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("rotten"), 16<<20-10) // in the part that the node sends only after verification
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	testkit.Must(t, os.Chtimes(f.Name(), st.ModTime(), st.ModTime())) // the modification time does not change, as after a disk error
	n.Start()
	a.CheckDownload(id, file)
	found := 0.0
	_, text := nodetest.On(t, n.Ops).Text("GET", "/metrics", "")
	for l := range strings.Lines(text) {
		if strings.HasPrefix(l, "glimpse_chunk_verify_failures_total") {
			var v float64
			_, err := fmt.Sscan(l[strings.LastIndex(l, " ")+1:], &v)
			testkit.Must(t, err)
			found += v
		}
	}
	if found == 0 || read(t, n, "spare") == 0 {
		t.Errorf("%.0f wrong chunks were found, %.0f bytes came from the other copy", found, read(t, n, "spare"))
	}
}

// A server accepts a request and never answers. If the image is also in another store, the
// node does not repeat the request, for the first request and for reads of data.
func TestHangingStoreIsTriedOnce(t *testing.T) {
	t.Parallel()
	const size = 3 << 20 // one chunk needs one read
	data := testkit.DataBytes(t, size)
	var silent atomic.Bool
	var asked atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if silent.Load() {
			<-r.Context().Done()
			return
		}
		w.Header().Set("ETag", `"v1"`)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	}))
	t.Cleanup(web.Close)
	n := testenv.Glimpse(t, "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "stores.web.weight=10", "stores.web.retries=3", "cache.disk.size=0")
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	image := func() string {
		id := a.Create("twice", "raw")
		a.Upload(id, file)
		nodetest.ActivateAt(t, n, id, "web", web.URL+"/image", size)
		return id
	}
	known, unknown := image(), image()
	n.Stop() // clears the memory cache
	n.Start()
	a.CheckDownload(known, file)
	if read(t, n, "web") != size {
		t.Fatalf("the web server sent %.0f bytes", read(t, n, "web"))
	}
	for name, id := range map[string]string{"read": known, "first contact": unknown} {
		n.Stop()
		n.Start("stores.web.timeout=1s")
		silent.Store(true)
		asked.Store(0)
		a.CheckDownload(id, file)
		if k := asked.Load(); k != 1 {
			t.Errorf("%s: the silent server was asked %d times", name, k)
		}
	}
	if read(t, n, "main") != size {
		t.Errorf("read %.0f bytes from the folder", read(t, n, "main"))
	}
}
