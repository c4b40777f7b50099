package systest

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const failoverSize = 200 << 20

// startWithTwoCopies starts a node with one image in two stores. The node prefers the web
// server to the folder.
func startWithTwoCopies(t *testing.T, url, root, file string, manifest bool) (n *testenv.Node, id string) {
	t.Helper()
	// The rate limit makes the download long enough for a fault.
	n = testenv.Glimpse(t, "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "stores.web.weight=10", "stores.web.rate_limit=100MiB", "stores.web.timeout=2s", "stores.web.retries=0")
	a := on(t, n.API)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(root, "image"), data, 0o600))
	if manifest {
		id = a.create("mirrored", "raw")
		a.upload(id, file)
	} else {
		id = createImageVersion(t, n, a, data, false)
	}
	activateAt(t, n, id, "web", url+"/image?sig=hush", len(data))
	n.Stop() // clears the memory cache
	n.Start()
	return n, id
}

func read(t *testing.T, n *testenv.Node, store string) float64 {
	t.Helper()
	return readMetric(t, n, fmt.Sprintf("glimpse_origin_read_bytes_total{for=\"fill\",store=%q}", store))
}

// fetch starts a download with curl. The channel returns its exit code.
func fetch(t *testing.T, n *testenv.Node, id string) (out string, ended <-chan int) {
	t.Helper()
	testenv.Need(t, "curl")
	out = filepath.Join(t.TempDir(), "out")
	cmd := exec.Command("curl", "-s", "-S", "-f", "-o", out, n.URL("/v2/images/"+id+"/file"))
	testkit.Must(t, cmd.Start())
	done := make(chan int, 1)
	go func() {
		err := cmd.Wait()
		var exit *exec.ExitError
		switch {
		case errors.As(err, &exit):
			done <- exit.ExitCode()
		case err != nil:
			done <- -1
		default:
			done <- 0
		}
	}()
	return out, done
}

// A web server stops or hangs during a download. If the image has a manifest, the download
// continues from the second store. Otherwise it is cancelled.
func TestDownloadContinuesFromSecondStore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "in")
	random(t, file, failoverSize)
	for _, c := range []struct {
		name     string
		manifest bool
		fault    func(web *testenv.Web, w *faultyProxy)
	}{
		{"killed, with a manifest", true, func(web *testenv.Web, _ *faultyProxy) { web.Stop() }},
		{"silent, with a manifest", true, func(_ *testenv.Web, w *faultyProxy) { w.hang() }},
		{"killed, without", false, func(web *testenv.Web, _ *faultyProxy) { web.Stop() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			web := testenv.Nginx(t, "")
			w := newFaultyProxy(t, strings.TrimPrefix(web.URL, "http://"))
			n, id := startWithTwoCopies(t, "http://"+w.ln.Addr().String(), web.Root, file, c.manifest)
			out, ended := fetch(t, n, id)
			testkit.WaitUntil(t, "the download runs", func() bool { return read(t, n, "web") > 20<<20 })
			c.fault(web, w)
			code := <-ended
			w.setCut(true) // release a hanging connection
			fromWeb, fromFolder := read(t, n, "web"), read(t, n, "main")
			t.Logf("curl ended with %d: %.0f MiB of the web server, %.0f MiB of the folder", code, fromWeb/(1<<20), fromFolder/(1<<20))
			if fromWeb == 0 || fromWeb >= failoverSize {
				t.Errorf("no fault occurred: the web server sent %.0f bytes", fromWeb)
			}
			if !c.manifest {
				if code != 18 || fromFolder != 0 {
					t.Errorf("not cut: curl ended with %d, %.0f bytes came from elsewhere", code, fromFolder)
				}
				return
			}
			if code != 0 || fromFolder == 0 || fromWeb+fromFolder > 1.1*failoverSize {
				t.Errorf("curl ended with %d", code)
			}
			if sha(t, out) != sha(t, file) {
				t.Error("wrong data")
			}
			// The next client does not wait for the failed server. The log does not contain
			// the URL.
			if code, _ := on(t, n.API).text("HEAD", "/v2/images/"+id+"/file", ""); code != http.StatusOK {
				t.Errorf("then: %d", code)
			}
			if l := n.Log(); !strings.Contains(l, "a location of an image failed") || strings.Contains(l, "hush") {
				t.Errorf("the log: %s", l)
			}
		})
	}
}

// One of two copies on disk is damaged. The node reads the other copy and sends correct
// data.
func TestDamagedChunkIsReadFromSecondStore(t *testing.T) {
	const size = 24 << 20
	n := testenv.Glimpse(t, "stores.spare.type=file", "stores.spare.path=spare", "stores.main.weight=10")
	a := on(t, n.API)
	file := filepath.Join(t.TempDir(), "in")
	random(t, file, size)
	id := a.create("two", "raw")
	a.upload(id, file)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	spare := filepath.Join(n.Dir, "spare", id)
	testkit.Must(t, os.WriteFile(spare, data, 0o600))
	activateAt(t, n, id, "spare", "file://"+spare, size)
	n.Stop()
	f, err := os.OpenFile(storedFile(t, filepath.Join(n.Dir, "images"), id), os.O_RDWR, 0)
	testkit.Must(t, err)
	st, err := f.Stat()
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("rotten"), 16<<20-10) // in the part that the node sends only after verification
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	testkit.Must(t, os.Chtimes(f.Name(), st.ModTime(), st.ModTime())) // the modification time does not change, as after a disk error
	n.Start()
	a.checkDownload(id, file)
	found := 0.0
	_, text := on(t, n.Ops).text("GET", "/metrics", "")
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
	data := testkit.Bytes(size)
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
	a, file := on(t, n.API), filepath.Join(t.TempDir(), "in")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	image := func() string {
		id := a.create("twice", "raw")
		a.upload(id, file)
		activateAt(t, n, id, "web", web.URL+"/image", size)
		return id
	}
	known, unknown := image(), image()
	n.Stop() // clears the memory cache
	n.Start()
	a.checkDownload(known, file)
	if read(t, n, "web") != size {
		t.Fatalf("the web server sent %.0f bytes", read(t, n, "web"))
	}
	for name, id := range map[string]string{"read": known, "first contact": unknown} {
		n.Stop()
		n.Start("stores.web.timeout=1s")
		silent.Store(true)
		asked.Store(0)
		a.checkDownload(id, file)
		if k := asked.Load(); k != 1 {
			t.Errorf("%s: the silent server was asked %d times", name, k)
		}
	}
	if read(t, n, "main") != size {
		t.Errorf("read %.0f bytes from the folder", read(t, n, "main"))
	}
}
