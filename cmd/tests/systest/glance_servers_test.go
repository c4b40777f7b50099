//go:build servers

package systest

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Glance and Glimpse use the same database and folder. Each serves the images of the other.
func TestGlanceAndGlimpseShareDatabase(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder)
	theirs, file := on(t, g.Addr), filepath.Join(t.TempDir(), "in")
	random(t, file, 10<<20+777)
	before := theirs.create("before", "raw")
	theirs.upload(before, file)

	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "stores.main.cache=on", "stores.main.store_as=raw")
	ours := on(t, n.API)
	ours.checkDownload(before, file)
	testkit.WaitUntil(t, "the image is learned", func() bool { return readMetric(t, n, `glimpse_hashed_images_total{result="match"}`) == 1 })
	ours.checkDownload(before, file)

	id := ours.create("ours", "raw")
	ours.upload(id, file)
	theirs.checkDownload(id, file)
	disk, qcow2 := makeQcow2(t)
	converted := ours.create("converted", "qcow2")
	ours.upload(converted, qcow2)
	theirs.checkDownload(converted, disk)
	for _, id := range []string{id, converted} {
		mine, other := ours.show(id), theirs.show(id)
		for _, name := range []string{"name", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "os_glance_uploaded_hash", "disk_format", "visibility", "stores", "created_at", "updated_at", "owner", "tags", "min_disk", "protected"} {
			a, _ := json.Marshal(mine[name])
			b, _ := json.Marshal(other[name])
			if string(a) != string(b) || mine["disk_format"] != "raw" {
				t.Errorf("%s: %s in Glimpse, %s in Glance", name, a, b)
			}
		}
	}
	// Glimpse shows a change of Glance after registry.max_staleness.
	code, body := theirs.text("PATCH", "/v2/images/"+id, `[{"op": "replace", "path": "/name", "value": "changed"}, {"op": "add", "path": "/color", "value": "red"}]`,
		"Content-Type", "application/openstack-images-v2.1-json-patch")
	if code != 200 {
		t.Fatalf("%d %s", code, body)
	}
	testkit.WaitUntil(t, "the change is seen", func() bool { m := ours.show(id); return m["name"] == "changed" && m["color"] == "red" })
	if code, body := ours.text("DELETE", "/v2/images/"+before, ""); code != 204 {
		t.Errorf("%d %s", code, body)
	}
	if code, _ := theirs.text("GET", "/v2/images/"+before, ""); code != 404 {
		t.Errorf("deleted in Glimpse, but Glance returns %d", code)
	}
	if _, err := os.Stat(filepath.Join(folder, before)); !os.IsNotExist(err) {
		t.Errorf("the file still exists: %v", err)
	}
}

// The data of an image does not match the hash in its record. Glimpse detects this after the
// first complete read and rejects later downloads.
func TestDamagedGlanceImageIsDetected(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder)
	theirs, file := on(t, g.Addr), filepath.Join(t.TempDir(), "in")
	random(t, file, 9<<20)
	id := theirs.create("damaged", "raw")
	theirs.upload(id, file)
	g.Stop()
	f, err := os.OpenFile(filepath.Join(folder, id), os.O_RDWR, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("rot"), 5<<20)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder)
	ours := on(t, n.API)
	resp := ours.do("GET", "/v2/images/"+id+"/file", nil) // the node has not read the image yet
	_, err = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	if resp.StatusCode != 200 || err != nil && !errors.Is(err, io.ErrUnexpectedEOF) { // cut if the node finds the mismatch meanwhile
		t.Errorf("%d %v", resp.StatusCode, err)
	}
	testkit.WaitUntil(t, "the mismatch is found", func() bool { return readMetric(t, n, `glimpse_hashed_images_total{result="mismatch"}`) == 1 })
	testkit.WaitUntil(t, "the request is refused", func() bool {
		resp := ours.do("GET", "/v2/images/"+id+"/file", nil)
		resp.Body.Close() // it may have been cut
		return resp.StatusCode == 503
	})
}

// After "glimpse db remove", Glance sends the same responses as before.
func TestGlanceWorksAfterGlimpseIsRemoved(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder)
	ours, file := on(t, n.API), filepath.Join(t.TempDir(), "in")
	random(t, file, 1<<20)
	var ids []string
	for _, name := range []string{"a", "b", "c"} {
		ids = append(ids, ours.create(name, "raw"))
	}
	ours.upload(ids[0], file)
	for _, c := range [][2]string{{"PATCH", `[{"op": "add", "path": "/color", "value": "red"}]`}, {"PATCH", `[{"op": "remove", "path": "/color"}]`}, {"PATCH", `[{"op": "add", "path": "/color", "value": "blue"}]`}} {
		if code, body := ours.text(c[0], "/v2/images/"+ids[0], c[1], "Content-Type", "application/openstack-images-v2.1-json-patch"); code != 200 {
			t.Fatalf("%d %s", code, body)
		}
	}
	ours.text("PUT", "/v2/images/"+ids[1]+"/tags/x", "")
	ours.text("DELETE", "/v2/images/"+ids[2], "")
	args := n.Args()
	n.Stop()
	answers := func() (all []string) {
		g := testenv.Glance(t, dsn, folder)
		defer g.Stop()
		a := on(t, g.Addr)
		for _, path := range []string{"/v2/images", "/v2/images/" + ids[0], "/v2/images/" + ids[1], "/v2/images/" + ids[2], "/v2/images?tag=x", "/v2/images?color=blue"} {
			code, body := a.text("GET", path, "")
			if want := map[bool]int{true: 404, false: 200}[path == "/v2/images/"+ids[2]]; code != want {
				t.Errorf("%s: %d %s", path, code, body)
			}
			all = append(all, body)
		}
		a.checkDownload(ids[0], file)
		return all
	}
	before := answers()
	if out, err := testenv.TryRun(t, nil, testenv.Binary(t), append([]string{"db", "remove"}, args...)...); err == nil {
		t.Errorf("removed without being sure: %s", out)
	}
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"db", "remove", "--yes"}, args...)...)
	after := answers()
	for i := range before {
		if before[i] != after[i] {
			t.Errorf("before %s\nafter %s", before[i], after[i])
		}
	}
	n.Start() // Glimpse can start again and creates the removed data again
	ours.checkDownload(ids[0], file)
}
