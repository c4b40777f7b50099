//go:build servers

package openstack

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Glance and Glimpse use the same database and folder. Each serves the images of the other.
func TestGlanceAndGlimpseShareDatabase(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder)
	theirs, file := nodetest.On(t, g.Addr), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 10<<20+777)
	before := theirs.Create("before", "raw")
	theirs.Upload(before, file)

	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "stores.main.cache=on", "stores.main.store_as=raw")
	ours := nodetest.On(t, n.API)
	ours.CheckDownload(before, file)
	testkit.WaitUntil(t, "the image is learned", func() bool { return nodetest.ReadMetric(t, n, `glimpse_hashed_images_total{result="match"}`) == 1 })
	ours.CheckDownload(before, file)

	id := ours.Create("ours", "raw")
	ours.Upload(id, file)
	theirs.CheckDownload(id, file)
	disk, qcow2 := nodetest.MakeQcow2(t)
	converted := ours.Create("converted", "qcow2")
	ours.Upload(converted, qcow2)
	theirs.CheckDownload(converted, disk)
	for _, id := range []string{id, converted} {
		mine, other := ours.Show(id), theirs.Show(id)
		for _, name := range []string{"name", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "os_glance_uploaded_hash", "disk_format", "visibility", "stores", "created_at", "updated_at", "owner", "tags", "min_disk", "protected"} {
			a, _ := json.Marshal(mine[name])
			b, _ := json.Marshal(other[name])
			if string(a) != string(b) || mine["disk_format"] != "raw" {
				t.Errorf("%s: %s in Glimpse, %s in Glance", name, a, b)
			}
		}
	}
	// Glimpse shows a change of Glance after registry.max_staleness.
	code, body := theirs.Text("PATCH", "/v2/images/"+id, `[{"op": "replace", "path": "/name", "value": "changed"}, {"op": "add", "path": "/color", "value": "red"}]`,
		"Content-Type", "application/openstack-images-v2.1-json-patch")
	if code != 200 {
		t.Fatalf("%d %s", code, body)
	}
	testkit.WaitUntil(t, "the change is seen", func() bool { m := ours.Show(id); return m["name"] == "changed" && m["color"] == "red" })
	if code, body := ours.Text("DELETE", "/v2/images/"+before, ""); code != 204 {
		t.Errorf("%d %s", code, body)
	}
	if code, _ := theirs.Text("GET", "/v2/images/"+before, ""); code != 404 {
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
	theirs, file := nodetest.On(t, g.Addr), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 9<<20)
	id := theirs.Create("damaged", "raw")
	theirs.Upload(id, file)
	g.Stop()
	f, err := os.OpenFile(filepath.Join(folder, id), os.O_RDWR, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("rot"), 5<<20)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder)
	ours := nodetest.On(t, n.API)
	resp := ours.Do("GET", "/v2/images/"+id+"/file", nil) // the node has not read the image yet
	_, err = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	if resp.StatusCode != 200 || err != nil && !errors.Is(err, io.ErrUnexpectedEOF) { // cut if the node finds the mismatch meanwhile
		t.Errorf("%d %v", resp.StatusCode, err)
	}
	testkit.WaitUntil(t, "the mismatch is found", func() bool { return nodetest.ReadMetric(t, n, `glimpse_hashed_images_total{result="mismatch"}`) == 1 })
	testkit.WaitUntil(t, "the request is refused", func() bool {
		resp := ours.Do("GET", "/v2/images/"+id+"/file", nil)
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
	ours, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 1<<20)
	var ids []string
	for _, name := range []string{"a", "b", "c"} {
		ids = append(ids, ours.Create(name, "raw"))
	}
	ours.Upload(ids[0], file)
	for _, c := range [][2]string{{"PATCH", `[{"op": "add", "path": "/color", "value": "red"}]`}, {"PATCH", `[{"op": "remove", "path": "/color"}]`}, {"PATCH", `[{"op": "add", "path": "/color", "value": "blue"}]`}} {
		if code, body := ours.Text(c[0], "/v2/images/"+ids[0], c[1], "Content-Type", "application/openstack-images-v2.1-json-patch"); code != 200 {
			t.Fatalf("%d %s", code, body)
		}
	}
	ours.Text("PUT", "/v2/images/"+ids[1]+"/tags/x", "")
	ours.Text("DELETE", "/v2/images/"+ids[2], "")
	args := n.Args()
	n.Stop()
	answers := func() (all []string) {
		g := testenv.Glance(t, dsn, folder)
		defer g.Stop()
		a := nodetest.On(t, g.Addr)
		for _, path := range []string{"/v2/images", "/v2/images/" + ids[0], "/v2/images/" + ids[1], "/v2/images/" + ids[2], "/v2/images?tag=x", "/v2/images?color=blue"} {
			code, body := a.Text("GET", path, "")
			if want := map[bool]int{true: 404, false: 200}[path == "/v2/images/"+ids[2]]; code != want {
				t.Errorf("%s: %d %s", path, code, body)
			}
			all = append(all, body)
		}
		a.CheckDownload(ids[0], file)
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
	ours.CheckDownload(ids[0], file)
}
