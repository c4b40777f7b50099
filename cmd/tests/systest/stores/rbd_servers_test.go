//go:build servers

package stores

import (
	"bytes"
	"fmt"
	"io"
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

// startWithCeph starts a node with a Ceph pool. It returns direct URLs, as a cloud requires
// it.
func startWithCeph(t *testing.T, c *testenv.CephCluster, sets ...string) *testenv.Node {
	t.Helper()
	return testenv.CephGlimpse(t, append([]string{
		"auth.mode=trusted-headers", "api.show_image_direct_url=true", "default_store=ceph",
		"stores.ceph.type=rbd", "stores.ceph.conf=" + c.Conf, "stores.ceph.pool=" + c.Pool, "stores.ceph.user=" + c.User,
	}, sets...)...)
}

// userAndService returns the API for a user, and for Nova or Cinder with the role service.
func userAndService(t *testing.T, n *testenv.Node) (user, service nodetest.API) {
	a := nodetest.On(t, n.API)
	return a.WithRole("p", "member,reader"), a.WithRole("p", "service")
}

// direct returns the direct_url of an image. It must have the form of Glance. The name of the volume begins with the id.
func (h cephClient) direct(a nodetest.API, id string) string {
	h.t.Helper()
	url, _ := a.Show(id)["direct_url"].(string)
	if begin := fmt.Sprintf("rbd://%s/%s/%s", h.c.FSID, h.c.Pool, id); !strings.HasPrefix(url, begin) || !strings.HasSuffix(url, "/snap") {
		h.t.Errorf("direct_url is %v, want %s.../snap", url, begin)
	}
	return url
}

// disk compares a volume with a file.
func (h cephClient) disk(pool, name, file string) {
	h.t.Helper()
	out := filepath.Join(h.t.TempDir(), name)
	h.call("read", pool, name, out)
	a, err := os.Open(out)
	testkit.Must(h.t, err)
	defer a.Close()
	b, err := os.Open(file)
	testkit.Must(h.t, err)
	defer b.Close()
	if err := nodetest.CompareStreams(a, b); err != nil {
		h.t.Errorf("%s/%s: %v", pool, name, err)
	}
}

// empty fails the test if a pool still contains objects.
func (h cephClient) empty(pools ...string) {
	h.t.Helper()
	for _, pool := range pools {
		if left := h.list(pool); len(left) > 0 {
			h.t.Errorf("remaining in %s: %v", pool, left)
		}
	}
}

// Nova and Cinder clone volumes from an image in Ceph. The image can't be deleted while a
// volume depends on it. The disk cache of the node does not store the image.
func TestNovaAndCinderCloneImages(t *testing.T) {
	h := newHost(t)
	n := startWithCeph(t, h.c)
	user, service := userAndService(t, n)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 12<<20+512)
	for _, announced := range []bool{true, false} {
		id := user.Create("x", "raw")
		if announced {
			user.Upload(id, file)
		} else {
			streamUpload(user, id, file)
		}
		url := h.direct(user, id)
		h.call("boot", url, "raw", "vms", "vm1_disk")
		h.disk("vms", "vm1_disk", file)
		user.Expect(409, "DELETE", "/v2/images/"+id, "")
		if m := user.Show(id); m["status"] != "active" {
			t.Errorf("after a refused deletion: %v", m)
		}
		user.CheckDownload(id, file)
		h.call("volume", url, "raw", "volumes", "volume-1") // clones are still possible
		h.call("remove", "vms", "vm1_disk")
		user.Expect(409, "DELETE", "/v2/images/"+id, "")
		h.call("flatten", "volumes", "volume-1")
		user.Expect(204, "DELETE", "/v2/images/"+id, "")
		h.empty(h.c.Pool, "vms")
		h.disk("volumes", "volume-1", file)
		h.call("remove", "volumes", "volume-1")
	}

	// All users with access to the image see its direct URL, also in other projects. Only
	// services see the list of locations.
	id := user.Create("x", "raw")
	user.Upload(id, file)
	user.Expect(200, "PATCH", "/v2/images/"+id, `[{"op": "replace", "path": "/visibility", "value": "community"}]`, "Content-Type", nodetest.PatchType)
	other := nodetest.On(t, n.API).WithRole("q", "member,reader")
	h.direct(other, id)
	other.Expect(403, "GET", "/v2/images/"+id+"/locations", "")
	url := h.direct(user, id)
	if text := service.Expect(200, "GET", "/v2/images/"+id+"/locations", ""); text != fmt.Sprintf(`[{"metadata":{"store":"ceph"},"url":%q}]`, url) {
		t.Errorf("the response for a service is %s", text)
	}
	h.call("volume", url, "raw", "volumes", "volume-2")
	h.disk("volumes", "volume-2", file)
	h.call("remove", "volumes", "volume-2")
	for bad, format := range map[string]string{url: "qcow2", strings.Replace(url, h.c.FSID, "0f3c9a6e-1d2b-4c5d-8e9f-a0b1c2d3e4f5", 1): "raw", strings.Replace(url, id, "none", 1): "raw"} {
		if got := h.call("cloneable", bad, format); got != "False" {
			t.Errorf("%s as %s: cloneable is %s", bad, format, got)
		}
	}
	user.CheckDownload(id, file)
	n.Stop()
	if kept := chunksOf(t, n); len(kept) > 0 {
		t.Errorf("on the node's disk: %v", kept)
	}
	n.Start()
	user.Expect(204, "DELETE", "/v2/images/"+id, "")
	h.empty(h.c.Pool, "vms", "volumes")
}

// streamUpload uploads a file without announcing its size.
func streamUpload(a nodetest.API, id, file string) {
	a.T.Helper()
	f, err := os.Open(file)
	testkit.Must(a.T, err)
	defer f.Close()
	resp := a.Do("PUT", "/v2/images/"+id+"/file", io.MultiReader(f), "Content-Type", "application/octet-stream")
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 204 {
		a.T.Fatalf("upload: %s %s", resp.Status, b)
	}
}

// chunksOf lists the chunk files on the disk of a node.
func chunksOf(t *testing.T, n *testenv.Node) []string {
	t.Helper()
	return nodetest.FindFiles(t, filepath.Join(n.Dir, "cache"), func(name string) bool {
		return strings.Count(name, "-") == 2
	})
}

// lockedServer is a web server that sends an image only after it is released.
type lockedServer struct {
	*httptest.Server
	asked, open chan struct{}
}

func newDoorkeeper(t *testing.T, data []byte) *lockedServer {
	g := &lockedServer{asked: make(chan struct{}), open: make(chan struct{})}
	var once sync.Once
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			once.Do(func() { close(g.asked) })
			<-g.open
		}
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}))
	t.Cleanup(g.Close)
	return g
}

// Nova creates a snapshot within Ceph, without a transfer through the node. The node reads
// the image later for its hash, while no client waits.
func TestNovaDirectSnapshot(t *testing.T) {
	h := newHost(t)
	// Background hashes wait for this image.
	g := newDoorkeeper(t, testkit.DataBytes(t, 1<<20))
	n := startWithCeph(t, h.c, "api.show_multiple_locations=true", "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	user, service := userAndService(t, n)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 24<<20)
	size, hash := nodetest.FileSize(t, file), nodetest.SHA512(t, file)
	h.c.RBD(t, "import", "--no-progress", file, "vms/vm1_disk")
	snapshot := func() (id, url string) {
		id = user.Create("snapshot", "raw")
		return id, h.call("direct_snapshot", "vms", "vm1_disk", id, h.c.Pool)
	}
	post := func(id, url, more string) {
		t.Helper()
		if text := service.Expect(202, "POST", "/v2/images/"+id+"/locations", fmt.Sprintf(`{"url": %q%s}`, url, more), "Content-Type", "application/json"); text != "" {
			t.Errorf("the body is %s", text)
		}
	}
	claim := func(hash string) string {
		return `, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + hash + `"}`
	}
	const little = 256 << 10 // headers and other small data
	sent := h.c.BytesSent(t)
	spent := func() (n int64) {
		now := h.c.BytesSent(t)
		n, sent = now-sent, now
		return n
	}

	plain, url := snapshot()
	patched, patchedURL := snapshot()
	proved, provedURL := snapshot()
	wrong, wrongURL := snapshot()
	remote := user.Create("remote", "raw")
	post(remote, g.URL, "")
	<-g.asked
	spent()
	user.Expect(202, "POST", "/v2/images/"+plain+"/locations", fmt.Sprintf(`{"url": %q}`, url), "Content-Type", "application/json") // the token of the user is enough
	user.Expect(200, "PATCH", "/v2/images/"+patched, fmt.Sprintf(`[{"op": "add", "path": "/locations/-", "value": {"url": %q, "metadata": {}}}]`, patchedURL), "Content-Type", nodetest.PatchType)
	post(proved, provedURL, claim(hash))
	post(wrong, wrongURL, claim(strings.Repeat("a", 128)))
	for id, url := range map[string]string{plain: url, patched: patchedURL} {
		m := user.Show(id)
		if m["status"] != "active" || m["size"] != float64(size) || m["os_hash_value"] != nil || m["checksum"] != nil || m["stores"] != "ceph" || m["direct_url"] != url {
			t.Errorf("without a hash: %v", m)
		}
	}
	if m := user.Show(proved); m["status"] != "importing" {
		t.Errorf("with a hash that was not yet compared: %v", m)
	}
	if n := spent(); n > little {
		t.Errorf("Ceph sent %d bytes", n)
	}

	// The first download of an image without a hash reads each byte once.
	user.CheckDownload(patched, file)
	if n := spent(); n < size || n > size+little {
		t.Errorf("Ceph sent %d bytes for a download of %d", n, size)
	}
	close(g.open)
	for _, id := range []string{remote, plain, proved} {
		testkit.WaitUntil(t, "the image is hashed", func() bool {
			m := user.Show(id)
			return m["status"] == "active" && m["os_hash_value"] != nil && m["checksum"] != nil
		})
	}
	testkit.WaitUntil(t, "the image is queued again", func() bool { return user.Show(wrong)["status"] == "queued" })
	if m := user.Show(patched); m["os_hash_value"] != nil || m["checksum"] != nil {
		t.Errorf("hashed without need: %v", m)
	}
	if n := spent(); n < 3*size || n > 3*(size+little) {
		t.Errorf("Ceph sent %d bytes for three hashes of %d", n, size)
	}
	for _, id := range []string{plain, proved} {
		if m := user.Show(id); m["os_hash_value"] != hash {
			t.Errorf("hashed: %v", m)
		}
		user.CheckDownload(id, file)
		h.call("boot", h.direct(user, id), "raw", "vms", "vm2_disk")
		h.disk("vms", "vm2_disk", file)
		user.Expect(409, "DELETE", "/v2/images/"+id, "")
		h.call("remove", "vms", "vm2_disk")
	}
	for _, id := range []string{plain, patched, proved, wrong} {
		user.Expect(204, "DELETE", "/v2/images/"+id, "")
	}
	// Data with a wrong hash is not deleted, because its owner is unknown.
	if left := strings.TrimSpace(h.c.RBD(t, "ls", h.c.Pool)); left != wrong {
		t.Errorf("remaining in the pool: %s", left)
	}
	h.c.RBD(t, "snap", "unprotect", h.c.Pool+"/"+wrong+"@snap")
	h.c.RBD(t, "snap", "purge", "--no-progress", h.c.Pool+"/"+wrong)
	h.call("remove", h.c.Pool, wrong)
	h.call("remove", "vms", "vm1_disk")
	h.empty(h.c.Pool, "vms")
}

// An OSD of a Ceph cluster hangs. Requests for its images fail in time, and all other
// requests work. After the OSD continues, all requests work again.
func TestHangingCephOSD(t *testing.T) {
	testenv.TakeTurn(t)
	h := newHost(t)
	n := startWithCeph(t, h.c, "stores.ceph.op_timeout=2s", "stores.ceph.connect_timeout=2s")
	user, _ := userAndService(t, n)
	file, far := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "far")
	nodetest.WriteRandom(t, file, 8<<20)
	nodetest.WriteRandom(t, far, 128<<20) // more than the read-ahead and the socket buffers
	cold, large, local, fresh := user.Create("cold", "raw"), user.Create("large", "raw"), user.Create("local", "raw"), user.Create("fresh", "raw")
	user.Upload(cold, file)
	user.Upload(large, far)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	user.Expect(204, "PUT", "/v2/images/"+local+"/file", string(data), "Content-Type", "application/octet-stream", "X-Image-Meta-Store", "main")
	n.Stop()
	n.Start() // the memory cache is empty
	resp := user.Do("GET", "/v2/images/"+large+"/file", nil)
	defer resp.Body.Close()
	_, err = io.CopyN(io.Discard, resp.Body, 100)
	testkit.Must(t, err)

	h.c.PauseOSD()
	t.Cleanup(h.c.ResumeOSD)
	took := func(what string, began time.Time) {
		d := time.Since(began).Round(time.Millisecond)
		if t.Logf("%s: %v", what, d); d > time.Minute {
			t.Errorf("%s took %v", what, d)
		}
	}
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"GET", "/v2/images/" + cold + "/file", "", 503},
		{"PUT", "/v2/images/" + fresh + "/file", "x", 502},
		{"DELETE", "/v2/images/" + cold, "", 503},
	} {
		began := time.Now()
		text := user.Expect(c.want, c.method, c.path, c.body, "Content-Type", "application/octet-stream")
		took(c.method, began)
		if strings.Contains(text, "rbd") || strings.Contains(text, "op_timeout") {
			t.Errorf("the answer tells %s", text)
		}
	}
	began := time.Now()
	got, err := io.Copy(io.Discard, resp.Body)
	if err == nil {
		t.Errorf("a download ended well after %d bytes of %d", got, nodetest.FileSize(t, far))
	}
	took("a running download", began)
	user.Expect(200, "GET", "/v2/images", "")
	user.CheckDownload(local, file)
	if m := user.Show(fresh); m["status"] != "queued" {
		t.Errorf("after a failed upload: %v", m)
	}

	h.c.ResumeOSD()
	for id, file := range map[string]string{cold: file, large: far} {
		testkit.WaitUntil(t, "the image is readable again", func() bool { return user.CanDownload(id) })
		user.CheckDownload(id, file)
	}
	user.Upload(fresh, file)
	for _, id := range []string{cold, large, fresh} {
		user.Expect(204, "DELETE", "/v2/images/"+id, "")
		if left := h.c.RBD(t, "ls", h.c.Pool); strings.Contains(left, id) {
			t.Errorf("the data of %s remains: %s", id, left)
		}
	}
	// After the failed upload, the node tries the store with an object of its own.
	testkit.WaitUntil(t, "the pool is empty", func() bool { return len(h.list(h.c.Pool)) == 0 })
}
