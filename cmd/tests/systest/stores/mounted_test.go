package stores

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestNodeServesOtherStoresWhileFolderIsUnmounted(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "stores.spare.type=file", "stores.spare.path=spare")
	c, file, other := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "other")
	nodetest.WriteRandom(t, file, 5<<20)
	nodetest.WriteRandom(t, other, 5<<20)
	id, spare := c.Create("on the mount", "raw"), c.Create("elsewhere", "raw")
	c.Upload(id, file)
	put := func(id string, headers ...string) int {
		f, err := os.Open(other)
		testkit.Must(t, err)
		defer f.Close()
		r := c.Do("PUT", "/v2/images/"+id+"/file", f, append(headers, "Content-Type", "application/octet-stream")...)
		defer r.Body.Close()
		return r.StatusCode
	}
	if code := put(spare, "X-Image-Meta-Store", "spare"); code != http.StatusNoContent {
		t.Fatalf("upload to the second store: %d", code)
	}
	check := func(when string, want bool) {
		t.Helper()
		out, err := testenv.TryRun(t, nil, testenv.Binary(t), append([]string{"serve", "--check", "--connect"}, n.Args()...)...)
		if (err == nil) != want || !want && !strings.Contains(err.Error()+out, "stores.main: ") {
			t.Errorf("serve --check --connect %s: %v %s", when, err, out)
		}
	}
	check("beside the running node", true)
	n.Stop()
	check("while the node is stopped", true)
	images := filepath.Join(n.Dir, "images")
	testkit.Must(t, os.Rename(images, images+".disk"))
	testkit.Must(t, os.Mkdir(images, 0o755))
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
	check("without the folder", false)
	n.Start()

	if code, _ := c.Text("GET", "/v2/images/"+id+"/file", ""); code != http.StatusServiceUnavailable {
		t.Errorf("an image in the missing folder: %d", code)
	}
	c.CheckDownload(spare, other)
	late := c.Create("late", "raw")
	if code := put(late); code != http.StatusServiceUnavailable {
		t.Errorf("an upload to the missing folder: %d", code)
	}
	if left := nodetest.FilesIn(images)(t); len(left) > 0 {
		t.Errorf("written below the missing file system: %v", left)
	}
	testkit.WaitForLines(t, n.Log, "Mount its file system", "store=main")

	testkit.Must(t, os.Remove(images))
	testkit.Must(t, os.Rename(images+".disk", images))
	testkit.WaitUntil(t, "the folder is used again", func() bool { return c.CanDownload(id) })
	c.CheckDownload(id, file)
	if code := put(late); code != http.StatusNoContent {
		t.Errorf("the upload again: %d, log: %s", code, n.Log())
	}
}

func TestFolderWithoutImagesIsMissedOnlyIfUploadsNeedIt(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "stores.spare.type=file", "stores.spare.path=spare")
	n.Stop()
	for _, folder := range []string{"images", "spare"} {
		testkit.Must(t, os.Remove(filepath.Join(n.Dir, folder, nodetest.FolderMarker)))
	}
	n.Start()
	_, text := nodetest.On(t, n.Ops).Text("GET", "/readyz", "")
	if !strings.Contains(text, "the store main") || strings.Contains(text, "the store spare") {
		t.Errorf("/readyz: %s", text)
	}
}
