//go:build servers

package upstream

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestNodesInFrontOfGlance(t *testing.T) {
	u := faulttest.NewUpstreamGlance(t) // its start takes seconds
	t.Run("cluster", func(t *testing.T) { testClusterInFrontOfGlance(t, u) })
	t.Run("one node", func(t *testing.T) { testCacheInFrontOfGlance(t, u) })
	t.Run("disk", func(t *testing.T) { testDiskInFrontOfGlance(t, u) })
	t.Run("stolen node", func(t *testing.T) { testStolenNode(t, u) })
	t.Run("changes", func(t *testing.T) { testChangesInFrontOfGlance(t, u) })
}

// The node also knows the name of an image whose deletion is the first request that the node sees.
func testChangesInFrontOfGlance(t *testing.T, u *faulttest.UpstreamGlance) {
	n := testenv.Glimpse(t, "registry.url=http://"+u.Addr)
	token := u.Keystone.Token(t, "demo", "demopw", "demo")
	a := nodetest.On(t, n.API).WithToken(token)
	created, deleted := a.Create("new", "raw"), nodetest.On(t, u.Glance).WithToken(token).Create("golden", "raw")
	a.Text("DELETE", "/v2/images/"+deleted, "")
	out := nodetest.RunOn(t, n, n.Binary(), "transfers --kind change --image new --image golden")
	for _, want := range []string{`create "new" (` + created, `delete "golden" (` + deleted, "by user "} {
		if !strings.Contains(out, want) {
			t.Errorf("%s is missing in %s", want, out)
		}
	}
}

// A node with nothing but the address of a Glance caches its images and forwards everything else.
func testCacheInFrontOfGlance(t *testing.T, u *faulttest.UpstreamGlance) {
	n := testenv.Glimpse(t, "registry.url=http://"+u.Addr)
	token := u.Keystone.Token(t, "demo", "demopw", "demo")
	a, direct := nodetest.On(t, n.API).WithToken(token), nodetest.On(t, u.Glance).WithToken(token)
	foreign := u.Keystone.Token(t, "alt", "altpw", "alt")

	file := filepath.Join(t.TempDir(), "image")
	const size = 12<<20 + 7
	nodetest.WriteRandom(t, file, size)
	id, queued := a.Create("first", "raw"), a.Create("queued", "raw")
	a.Upload(id, file)
	before := u.Sent.Load()
	for range 3 {
		a.CheckDownload(id, file)
	}
	if sent := u.Sent.Load() - before; sent < size || sent > size*101/100 {
		t.Errorf("the Glance has sent %d bytes of an image of %d bytes", sent, size)
	}
	resp := a.Do("GET", "/v2/images/"+id+"/file", nil, "Range", "bytes=5-9")
	resp.Body.Close()
	if resp.StatusCode != 206 || resp.Header.Get("Content-Range") != fmt.Sprintf("bytes 5-9/%d", size) {
		t.Errorf("a range: %s %v", resp.Status, resp.Header)
	}

	checkCallers(t, u, n, id, file)
	checkPrivateCA(t, u, id, file)
	checkRecreatedImage(t, u, n, file)

	// The client can't distinguish the node from the Glance.
	for name, c := range map[string]struct{ method, path, body, token string }{
		"record":                {"GET", "/v2/images/" + id, "", token},
		"list":                  {"GET", "/v2/images?sort=name:asc&limit=1", "", token},
		"no data":               {"GET", "/v2/images/" + queued + "/file", "", token},
		"image of another user": {"GET", "/v2/images/" + id + "/file", "", foreign},
		"no token":              {"GET", "/v2/images/" + id + "/file", "", ""},
		"invalid token":         {"GET", "/v2/images/" + id + "/file", "", "wrong"},
		"no such image":         {"GET", "/v2/images/00000000-0000-4000-8000-000000000000/file", "", token},
		"invalid body":          {"POST", "/v2/images", `{"size": 5}`, token},
		"unknown route":         {"GET", "/v2/later?x=%2F", "", token},
		"schema":                {"GET", "/v2/schemas/image", "", token},
		"resource types":        {"GET", "/v2/metadefs/resource_types", "", token},
		"another method":        {"DELETE", "/v2/schemas/image", "", token},
		"refused upload":        {"PUT", "/v2/images/" + id + "/file", strings.Repeat("x", 1<<20), token},
	} {
		code, text := a.WithToken(c.token).Text(c.method, c.path, c.body, "Content-Type", "application/json")
		wantCode, want := direct.WithToken(c.token).Text(c.method, c.path, c.body, "Content-Type", "application/json")
		if code != wantCode || text != want {
			t.Errorf("%s: %d %.300s\nthe Glance: %d %.300s", name, code, text, wantCode, want)
		}
	}
	if _, text := nodetest.On(t, n.API).Text("GET", "/", ""); !strings.Contains(text, "http://"+n.API+"/v2/") || strings.Contains(text, u.Addr) {
		t.Errorf("versions: %s", text)
	}
	resp = a.Do("POST", "/v2/images", strings.NewReader(`{"name": "other"}`), "Content-Type", "application/json")
	resp.Body.Close()
	if to := resp.Header.Get("Location"); !strings.HasPrefix(to, "http://"+n.API+"/v2/images/") {
		t.Errorf("Location: %s", to)
	}

	// During an outage, images in use stay available.
	u.SetAway(true)
	a.CheckDownload(id, file)
	a.WithToken(u.Keystone.Token(t, "demo", "demopw", "demo")).CheckDownload(id, file) // a new token of the same user
	if code, text := a.Text("GET", "/v2/images/"+id, ""); code != 200 {
		t.Errorf("the record of an image in use: %d %s", code, text)
	}
	for path, token := range map[string]string{"/v2/images": token, "/v2/images/" + queued: token, "/v2/images/" + queued + "/file": token, "/v2/images/" + id + "/file": foreign} {
		if code, text := a.WithToken(token).Text("GET", path, ""); code != 503 && code != 502 {
			t.Errorf("%s during an outage: %d %s", path, code, text)
		}
	}
	if code, text := nodetest.On(t, n.Ops).Text("GET", "/readyz", ""); code != 200 || !strings.Contains(text, "has not answered since") {
		t.Errorf("ready: %d %s", code, text)
	}
	u.SetAway(false)

	// Deactivation and deletion count after max_staleness.
	admin := direct.WithToken(u.Keystone.Token(t, "admin", "secret", "admin"))
	if code, text := admin.Text("POST", "/v2/images/"+id+"/actions/deactivate", ""); code != 204 {
		t.Fatalf("deactivate: %d %s", code, text)
	}
	time.Sleep(time.Second) // registry.max_staleness
	if code, _ := a.Text("GET", "/v2/images/"+id+"/file", ""); code != 403 {
		t.Errorf("a deactivated image: %d", code)
	}
	if code, text := admin.Text("POST", "/v2/images/"+id+"/actions/reactivate", ""); code != 204 {
		t.Fatalf("reactivate: %d %s", code, text)
	}
	a.CheckDownload(id, file)
	if code, text := direct.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Fatalf("delete: %d %s", code, text)
	}
	time.Sleep(time.Second) // registry.max_staleness
	if code, _ := a.Text("GET", "/v2/images/"+id+"/file", ""); code != 404 {
		t.Errorf("a deleted image: %d", code)
	}

	// A file with wrong content is never served to its end, and never kept.
	id = a.Create("damaged", "raw")
	a.Upload(id, file)
	u.Flip.Store(5 << 20)
	for range 2 {
		resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
		got, err := io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err == nil && resp.StatusCode == 200 {
			t.Errorf("a damaged file was served: %d bytes", got)
		}
	}
	u.Flip.Store(0)
	testkit.WaitUntil(t, "the file is read again", func() bool { return a.CanDownload(id) })
	a.CheckDownload(id, file)

	// The node gets the database, and keeps its cache. Another node has already hashed one of the images.
	second := a.Create("second", "raw")
	a.Upload(second, file)
	a.CheckDownload(second, file)
	database := []string{
		"registry.url=" + u.DSN, "default_store=main", "stores.main.type=file", "stores.main.path=" + u.Folder, "stores.main.cache=on", "auth.mode=keystone",
		"auth.keystone.auth_url=" + u.Keystone.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw", "auth.keystone.interface=",
	}
	other := testenv.Glimpse(t, database...)
	nodetest.On(t, other.API).WithToken(token).CheckDownload(id, file)
	testkit.WaitUntil(t, "the image is hashed", func() bool { return nodetest.ReadMetric(t, other, `glimpse_hashed_images_total{result="match"}`) == 1 })
	other.Stop()
	n.Stop()
	n.Start(database...)
	testkit.WaitUntil(t, "the cache is adopted", func() bool { return strings.Contains(n.Log(), "stay in the cache") })
	for _, id := range []string{id, second} {
		testkit.Must(t, os.Rename(filepath.Join(u.Folder, id), filepath.Join(u.Folder, id+".away")))
		a.CheckDownload(id, file)
	}
	if log := n.Log(); strings.Contains(log, token) || strings.Contains(log, foreign) {
		t.Error("the log contains a token")
	}
}

// Three nodes without a database form one cache: the Glance sends each byte once.
func testClusterInFrontOfGlance(t *testing.T, u *faulttest.UpstreamGlance) {
	nodes := nodetest.StartUpstreamCluster(t, "http://"+u.Addr)
	token := u.Keystone.Token(t, "demo", "demopw", "demo")
	file := filepath.Join(t.TempDir(), "image")
	const size = 24<<20 + 7
	nodetest.WriteRandom(t, file, size)
	a := nodetest.On(t, nodes[0].API).WithToken(token)
	var clients sync.WaitGroup
	nodetest.RepeatUntilRelayed(t, "a download", nodes, func() {
		id := a.Create("first", "raw")
		a.Upload(id, file)
		before := u.Sent.Load()
		for i := range 12 {
			clients.Go(func() { nodetest.On(t, nodes[i%3].API).WithToken(token).CheckDownload(id, file) })
		}
		clients.Wait()
		if sent := u.Sent.Load() - before; sent < size || sent > size*101/100 {
			t.Errorf("the Glance has sent %d bytes of an image of %d bytes", sent, size)
		}
	})

	// The node that reads the file dies in the middle. Clients of other nodes notice nothing.
	id := a.Create("second", "raw")
	a.Upload(id, file)
	held := u.Sent.Load() + size/3
	u.Hold.Store(held)
	var reader atomic.Pointer[testenv.Node]
	var begun atomic.Int64
	for i, n := range nodes {
		clients.Go(func() {
			resp := nodetest.On(t, n.API).WithToken(token).Do("GET", "/v2/images/"+id+"/file", nil)
			defer resp.Body.Close()
			begun.Add(1)
			if resp.StatusCode != 200 {
				body, _ := io.ReadAll(resp.Body)
				t.Errorf("node %d: %s %s", i+1, resp.Status, body)
				return
			}
			f, err := os.Open(file)
			testkit.Must(t, err)
			defer f.Close()
			if err := nodetest.CompareStreams(resp.Body, f); err != nil && reader.Load() != n {
				t.Errorf("node %d: %v", i+1, err)
			}
		})
	}
	testkit.WaitUntil(t, "a third of the file has left the Glance", func() bool { return u.Sent.Load() >= held && begun.Load() == int64(len(nodes)) })
	for _, n := range nodes {
		if hasTemporaryCopy(n) {
			reader.Store(n)
			n.Kill()
			break
		}
	}
	u.Hold.Store(0)
	clients.Wait()
	if reader.Load() == nil {
		t.Error("no node has read the file")
	}
}

// hasTemporaryCopy reports whether a node reads a file of the upstream service.
func hasTemporaryCopy(n *testenv.Node) bool {
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.PID()))
	return slices.ContainsFunc(open, func(fd string) bool {
		to, err := os.Readlink(fd)
		return err == nil && strings.Contains(to, "/upstream-images/")
	})
}

// A guest reads the disk in a qcow2 image through a node without a database. It continues after the image is deleted and the
// node has restarted.
func testDiskInFrontOfGlance(t *testing.T, u *faulttest.UpstreamGlance) {
	testenv.Need(t, "qemu-img", "qemu-io")
	// A node copies an image only if a tenth of its file system is free, which the machine's disk may not be.
	data := faulttest.MountSmallDisk(t, "1g")
	n := testenv.NewGlimpse(t, "registry.url=http://"+u.Addr, "registry.max_staleness=100ms")
	n.Dir = data
	n.Start()
	token := u.Keystone.Token(t, "admin", "secret", "admin")
	api, dir := nodetest.On(t, n.API).WithToken(token), t.TempDir()
	disk, image := filepath.Join(dir, "disk"), filepath.Join(dir, "image")
	nodetest.WriteSparse(t, disk, 20<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", disk, image)
	id := api.Create("disk", "qcow2")
	api.Upload(id, image)

	a := nodetest.Attach(t, n.URL(""), id, filepath.Join(dir, "blocks"), "OS_TOKEN="+token)
	testenv.Run(t, nil, "sh", "-c", "cd "+dir+" && "+a.Command)
	if code, body := nodetest.On(t, u.Glance).WithToken(token).Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Fatal(code, body)
	}
	n.Kill()
	n.Start()
	testenv.Run(t, nil, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", disk, filepath.Join(dir, "guest.qcow2"))
}
