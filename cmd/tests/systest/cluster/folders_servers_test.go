//go:build servers

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Three nodes have private folders and no shared store. Every node accepts uploads, serves
// the images of all nodes and deletes them. The access times of the files show the node that
// used them.
func TestNodesWithPrivateFolders(t *testing.T) {
	t.Parallel()
	dsn, join := testenv.MariaDB(t), ""
	var nodes []*testenv.Node
	var dirs []string
	for i := range 3 {
		dir := t.TempDir()
		own := testenv.MemberSettings(t, fmt.Sprint("n", i+1), dsn, join, dir)
		if join == "" {
			join = own[1][len("listen.gossip="):]
		}
		nodes = append(nodes, testenv.Glimpse(t, append(own, "stores.main.shared=false")...))
		dirs = append(dirs, dir)
	}
	nodetest.WaitForCluster(t, nodes...)
	files := func() (counts [3]int) {
		for i, dir := range dirs {
			counts[i] = len(nodetest.FindFiles(t, dir, func(name string) bool { return !strings.HasPrefix(name, ".") }))
		}
		return counts
	}
	if got := files(); got != [3]int{} {
		t.Fatalf("files at first: %v", got)
	}
	// Each node receives one image.
	var images []*nodetest.WebImage
	for i, n := range nodes {
		a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "image")
		w := &nodetest.WebImage{T: t, Data: testkit.DataBytes(t, 24<<20+i), ID: a.Create("own", "raw")}
		testkit.Must(t, os.WriteFile(file, w.Data, 0o600))
		a.Upload(w.ID, file)
		images = append(images, w)
	}
	if got := files(); got != [3]int{1, 1, 1} {
		t.Errorf("files after three uploads: %v", got)
	}
	clear := func() {
		for _, n := range nodes {
			n.Stop()
			testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
		}
		for _, n := range nodes {
			n.Start()
		}
		nodetest.WaitForCluster(t, nodes...)
	}
	clear() // remove the uploaded data from the caches
	for i, w := range images {
		for _, err := range w.DownloadConcurrently(9, nodes...) {
			t.Errorf("image of n%d: %v", i+1, err)
		}
	}
	for i, n := range nodes {
		if got := int(nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`)); got != len(images[i].Data) {
			t.Errorf("n%d has read %d bytes, of an image of %d", i+1, got, len(images[i].Data))
		}
	}
	// While a node is stopped, its images are unavailable. Other nodes do not report them as
	// images without data.
	clear()
	nodes[0].Stop()
	nodetest.WaitForCluster(t, nodes[1:]...)
	for _, n := range nodes[1:] {
		resp := nodetest.On(t, n.API).Do(http.MethodGet, "/v2/images/"+images[0].ID+"/file", nil)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("while the node is down: %s %.200s %v", resp.Status, body, err)
		}
		for _, w := range images[1:] {
			if err := w.Fetch(n); err != nil {
				t.Error(err)
			}
		}
	}
	nodes[0].Start()
	nodetest.WaitForCluster(t, nodes...)
	if err := images[0].Fetch(nodes[1]); err != nil {
		t.Error(err)
	}
	store := func(n *testenv.Node, args ...string) string {
		t.Helper()
		return testenv.Run(t, nil, testenv.Binary(t), append(append([]string{"store"}, args...), n.Args()...)...)
	}
	if out := store(nodes[1], "verify", "main"); !strings.Contains(out, "1 images read, 0 damaged, 2 skipped because they are in folders of other nodes") {
		t.Errorf("store verify: %s", out)
	}
	// Each node copies its images into a shared store.
	shared := []string{"--set", "stores.shared.type=file", "--set", "stores.shared.shared=true", "--set", "stores.shared.path=" + t.TempDir()}
	clean := append([]string{"clean"}, shared...)
	for i, n := range nodes {
		if out := store(n, append([]string{"copy", "--all", "--to", "shared"}, shared...)...); !strings.Contains(out, fmt.Sprintf("1 copied, %d already in the store, 0 failed", i)) {
			t.Errorf("store copy on n%d: %s", i+1, out)
		}
	}
	// An image is deleted through another node. The node with the file removes it.
	code, body := nodetest.On(t, nodes[2].API).Text("DELETE", "/v2/images/"+images[0].ID, "")
	if code != http.StatusNoContent {
		t.Fatal(code, body)
	}
	store(nodes[1], clean...)
	store(nodes[2], clean...)
	code, _ = nodetest.On(t, nodes[1].API).Text("GET", "/v2/images/"+images[0].ID+"/file", "")
	if code != http.StatusNotFound {
		t.Errorf("a deleted image: %d", code)
	}
	testkit.WaitUntil(t, "the file is deleted", func() bool { // the reaper of the node may have removed the file already
		store(nodes[0], clean...)
		return files() == [3]int{0, 1, 1}
	})
}
