//go:build servers

package integrity

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

const failoverSize = 200 << 20

// startWithTwoCopies starts a node with one image in two stores. The node prefers the web
// server to the folder.
func startWithTwoCopies(t *testing.T, url, root, file string, manifest bool) (n *testenv.Node, id string) {
	t.Helper()
	// The rate limit makes the download long enough for a fault.
	n = testenv.Glimpse(t, "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "stores.web.weight=10", "stores.web.rate_limit=100MiB", "stores.web.timeout=2s", "stores.web.retries=0")
	a := nodetest.On(t, n.API)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(root, "image"), data, 0o600))
	if manifest {
		id = a.Create("mirrored", "raw")
		a.Upload(id, file)
	} else {
		id = createImageVersion(t, n, a, data, false)
	}
	nodetest.ActivateAt(t, n, id, "web", url+"/image?sig=hush", len(data))
	n.Stop() // clears the memory cache
	n.Start()
	return n, id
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
	nodetest.WriteRandom(t, file, failoverSize)
	for _, c := range []struct {
		name     string
		manifest bool
		fault    func(web *testenv.Web, w *faulttest.Proxy)
	}{
		{"killed, with a manifest", true, func(web *testenv.Web, _ *faulttest.Proxy) { web.Stop() }},
		{"silent, with a manifest", true, func(_ *testenv.Web, w *faulttest.Proxy) { w.Hang() }},
		{"killed, without", false, func(web *testenv.Web, _ *faulttest.Proxy) { web.Stop() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			web := testenv.Nginx(t, "")
			w := faulttest.NewProxy(t, strings.TrimPrefix(web.URL, "http://"))
			n, id := startWithTwoCopies(t, "http://"+w.Listener.Addr().String(), web.Root, file, c.manifest)
			out, ended := fetch(t, n, id)
			testkit.WaitUntil(t, "the download runs", func() bool { return read(t, n, "web") > 20<<20 })
			c.fault(web, w)
			code := <-ended
			w.SetCut(true) // release a hanging connection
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
			if nodetest.SHA512(t, out) != nodetest.SHA512(t, file) {
				t.Error("wrong data")
			}
			// The next client does not wait for the failed server. The log does not contain
			// the URL.
			if code, _ := nodetest.On(t, n.API).Text("HEAD", "/v2/images/"+id+"/file", ""); code != http.StatusOK {
				t.Errorf("then: %d", code)
			}
			if l := n.Log(); !strings.Contains(l, "a location of an image failed") || strings.Contains(l, "hush") {
				t.Errorf("the log: %s", l)
			}
		})
	}
}
