package node

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// expectFile runs all services that delete something, and then looks for a file.
func (r *testNode) expectFile(when, file string, want bool) {
	r.t.Helper()
	for _, name := range []string{"purger", "scrubber", "reaper", "sweeper"} {
		testkit.Must(r.t, r.runner.RunNow(r.t.Context(), name))
	}
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) == want {
		r.t.Fatalf("%s: the file exists: %t, want %t", when, !want, want)
	}
}

func TestDataOfDeletedImageStaysAsConfigured(t *testing.T) {
	for scrubTime, stays := range map[string]bool{"1h": true, "0s": false} {
		dir := t.TempDir()
		n := startNode(t, discardLog(), "stores.main.path="+dir, "api.delayed_delete=true", "api.scrub_time="+scrubTime)
		img := n.user().upload("", "data")
		n.user().expect(204, "DELETE", img, "")
		n.user().expect(404, "GET", img+"/file", "")
		if stays {
			n.expectFile("within scrub_time", filepath.Join(dir, path.Base(img)), true)
			continue
		}
		testkit.WaitUntil(t, "the scrubber deletes the data", func() bool { // the database counts whole seconds
			testkit.Must(t, n.runner.RunNow(t.Context(), "scrubber"))
			_, err := os.Stat(filepath.Join(dir, path.Base(img)))
			return errors.Is(err, fs.ErrNotExist)
		})
	}
}

func TestServicesDeleteOnlyDataWithoutAUse(t *testing.T) {
	dir, archive, oldID := t.TempDir(), t.TempDir(), uuid.New().String()
	oldFile := writeTestFile(t, archive, oldID, "data")
	n := startNode(t, discardLog(), "default_store=main", "stores.main.path="+dir,
		"stores.archive.type=file", "stores.archive.path="+archive, "stores.archive.read_only=true")
	u := n.user()

	img := u.upload("", "data")
	file, disk := filepath.Join(dir, path.Base(img)), "/glimpse/v1/images/"+path.Base(img)
	n.expectFile("active", file, true)
	u.expect(204, "PUT", disk+"/holds/host", "")
	key := n.dataOf(img).Object().Key
	u.expect(204, "DELETE", img, "")
	n.expectFile("held", file, true)
	n.cache.Drop(key)
	if blocks := u.expect(200, "GET", disk+"/blocks?list=0", ""); !strings.HasSuffix(blocks, "data") {
		t.Errorf("the host gets %q", blocks)
	}
	u.expect(204, "DELETE", disk+"/holds/host", "")
	n.expectFile("after the hold", file, false)

	at := image.LocationIn("archive", secret.Text("file://"+oldFile))
	at.Status = "active"
	old := image.Image{ID: oldID, Status: image.Active, Visibility: image.Public, Locations: []image.Location{at}}
	_, err := n.db.Images.Create(t.Context(), old)
	testkit.Must(t, err)
	u.expect(204, "DELETE", "/v2/images/"+oldID, "")
	n.expectFile("in a read-only store", oldFile, true)

	// The database does not know this upload, but its writer is still at work.
	w, err := n.stores.All()[1].Backend.Create(t.Context(), uuid.New().String()+"-"+strings.Repeat("a", 32), 4)
	testkit.Must(t, err)
	_, err = w.Write([]byte("data"))
	testkit.Must(t, err)
	n.expectFile("unknown", writeTestFile(t, dir, uuid.New().String(), "data"), true)
	_, err = w.Commit(t.Context())
	testkit.Must(t, err)
}

func TestKeyOfImageIsDeletedWithTokenOfUser(t *testing.T) {
	var deleted atomic.Value
	barbican := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			deleted.Store(path.Base(r.URL.Path) + " " + r.Header.Get("X-Auth-Token"))
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte("{}"))
	}))
	t.Cleanup(barbican.Close)
	u := startNode(t, discardLog(), trustHeaders, "signatures.barbican_endpoint="+barbican.URL).user()
	u, key := u.as("p", memberRoles).with("X-Auth-Token", "token"), uuid.New().String()
	img := u.create(`"cinder_encryption_key_id": "` + key + `", "cinder_encryption_key_deletion_policy": "on_image_deletion"`)
	u.expect(204, "DELETE", img, "")
	if got := deleted.Load(); got != key+" token" {
		t.Errorf("deleted %v", got)
	}
}

// The regular audit would come to these new images after weeks.
func TestDamageThatAClientFindsIsRepairedAtOnce(t *testing.T) {
	dir := t.TempDir()
	n := startNode(t, discardLog(), "default_store=main", "stores.main.path="+dir, "stores.main.weight=10",
		"stores.second.type=file", "stores.second.path="+t.TempDir())
	u := n.user()
	for data, damage := range map[string]func(file string) error{
		"lost data": os.Remove,
		"good data": func(file string) error {
			info, err := os.Stat(file)
			testkit.Must(t, err)
			return errors.Join(os.WriteFile(file, []byte("evil data"), 0o600), os.Chtimes(file, info.ModTime(), info.ModTime()))
		},
	} {
		img := u.upload("", data)
		u.runImport(img, `{"method": {"name": "copy-image"}, "stores": ["second"]}`)
		key := n.dataOf(img).Object().Key
		testkit.Must(t, damage(filepath.Join(dir, path.Base(img))))
		testkit.WaitUntil(t, "the store has the data again: "+data, func() bool {
			n.cache.Drop(key)
			if a := u.send("GET", img+"/file", ""); a.code == 200 && a.err == nil && a.body != data {
				t.Fatalf("the client gets %q", a.body)
			}
			files, _ := filepath.Glob(filepath.Join(dir, path.Base(img)+"*")) // the pattern is valid
			for _, file := range files {
				if b, _ := os.ReadFile(file); string(b) == data {
					return true
				}
			}
			return false
		})
	}
}

// With the default of cache.verify, a chunk that was right at its first use is checked again.
func TestLaterDamageOfDiskCacheReachesNoClient(t *testing.T) {
	dir, data := t.TempDir(), strings.Repeat("good", 1<<16)
	sets := []string{"data_dir=" + dir, "cache.disk.size=64MiB", "cache.disk.min_free=0%", "stores.main.cache=on"}
	var file string
	t.Run("fill the disk cache", func(t *testing.T) { // the memory cache ends with this node
		n := startNode(t, discardLog(), sets...)
		file = n.user().upload("", data) + "/file"
		testkit.WaitUntil(t, "the chunk is on the disk", func() bool { return n.cache.Stats().DiskBytes > 0 })
	})
	u := startNode(t, discardLog(), sets...).user()
	u.expect(200, "GET", file, "")
	damaged := 0
	testkit.Must(t, filepath.WalkDir(filepath.Join(dir, "cache"), func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasPrefix(d.Name(), ".tmp-") { // the node may remove its probe now
			return err
		}
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		testkit.Must(t, err)
		defer f.Close()
		begin, err := io.ReadAll(io.LimitReader(f, 1<<20))
		if at := bytes.Index(begin, []byte("goodgood")); at >= 0 {
			_, err = f.WriteAt([]byte("evil"), int64(at))
			damaged++
		}
		return err
	}))
	if a := u.send("GET", file, ""); damaged == 0 || a.code == 200 && !strings.HasPrefix(data, a.body) {
		t.Errorf("with %d damaged files, the client gets %.20q", damaged, a.body)
	}
}
