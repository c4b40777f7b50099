//go:build servers

package openstack

import (
	"bytes"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// startWithLocations starts a node that accepts locations on this machine.
func startWithLocations(t *testing.T, sets ...string) *testenv.Node {
	t.Helper()
	return testenv.Glimpse(t, append([]string{"api.show_multiple_locations=true", "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}, sets...)...)
}

// publish writes a file for the web server and returns its hash.
func publish(t *testing.T, w *testenv.Web, name string, data []byte) string {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(w.Root, name), data, 0o600))
	h := sha512.Sum512(data)
	return hex.EncodeToString(h[:])
}

// An image with a new location is active immediately and hashed later. With a hash in the
// request, it becomes active after the hash was verified. A wrong hash is detected.
func TestAddedLocationIsHashed(t *testing.T) {
	t.Parallel()
	web := testenv.Nginx(t, "")
	n := startWithLocations(t, "api.show_multiple_locations=false")
	a := nodetest.On(t, n.API)
	data := testkit.DataBytes(t, 9<<20+5)
	hash := publish(t, web, "image", data)
	add := func(id, more string) {
		t.Helper()
		code, body := a.Text("POST", "/v2/images/"+id+"/locations", fmt.Sprintf(`{"url": "%s/image?sig=hush"%s}`, web.URL, more), "Content-Type", "application/json")
		if code != http.StatusAccepted || body != "" {
			t.Fatal(code, body)
		}
	}
	claim := func(hash string) string {
		return `, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + hash + `"}`
	}
	plain, proved, false_ := a.Create("plain", "raw"), a.Create("proved", "raw"), a.Create("false", "raw")
	add(plain, "")
	if m := a.Show(plain); m["status"] != "active" || m["size"] != float64(len(data)) {
		t.Errorf("got %v", m)
	}
	add(proved, claim(hash))
	add(false_, claim(strings.Repeat("a", 128)))
	for _, id := range []string{plain, proved} {
		testkit.WaitUntil(t, "hashed", func() bool {
			m := a.Show(id)
			return m["status"] == "active" && m["os_hash_value"] == hash && m["checksum"] != nil
		})
	}
	testkit.WaitUntil(t, "queued again", func() bool { m := a.Show(false_); return m["status"] == "queued" && m["os_hash_value"] == nil })
	file := filepath.Join(t.TempDir(), "data")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	a.CheckDownload(plain, file)
	a.CheckDownload(proved, file)
	code, body := a.Text("GET", "/v2/images/"+plain+"/locations", "")
	if want := fmt.Sprintf(`[{"metadata":{"store":"web"},"url":"%s/image?sig=hush"}]`, web.URL); code != 200 || body != want {
		t.Errorf("%d %s, want %s", code, body, want)
	}
	testkit.WaitForLines(t, n.Log, "does not have the announced hash")
	if out := n.Log(); strings.Contains(out, "hush") {
		t.Errorf("the log tells too much, or too little:\n%s", out)
	}
}

// A node is killed while it hashes an image. After a restart, it hashes the image again.
func TestHashingContinuesAfterCrash(t *testing.T) {
	t.Parallel()
	web := testenv.Nginx(t, "limit_rate 1m;")
	n := startWithLocations(t)
	a := nodetest.On(t, n.API)
	hash := publish(t, web, "image", testkit.DataBytes(t, 6<<20))
	id := a.Create("x", "raw")
	code, body := a.Text("POST", "/v2/images/"+id+"/locations", fmt.Sprintf(`{"url": "%s/image", "validation_data": {"os_hash_algo": "sha512", "os_hash_value": %q}}`, web.URL, hash), "Content-Type", "application/json")
	if code != http.StatusAccepted {
		t.Fatal(code, body)
	}
	testkit.WaitUntil(t, "the location is read", func() bool { return nodetest.ReadMetric(t, n, `glimpse_origin_reads_total{store="web"}`) > 0 })
	n.Kill()
	db := nodetest.RegistryOf(t, n)
	var waiting int
	testkit.Must(t, db.QueryRow("SELECT COUNT(*) FROM glimpse_hashing h JOIN images i ON i.id = h.image_id WHERE i.status = 'importing'").Scan(&waiting))
	if waiting != 1 {
		t.Fatalf("%d images wait", waiting)
	}
	_, err := db.Exec("UPDATE glimpse_hashing SET due = 0") // expires the lease of the killed node
	testkit.Must(t, err)
	testkit.Must(t, db.Close())
	n.Start()
	testkit.WaitUntil(t, "the image is active", func() bool {
		m := a.Show(id)
		return m["status"] == "active" && m["os_hash_value"] == hash && m["checksum"] != nil
	})
}

// A real glanceclient adds the locations.
func TestGlanceClientAddsLocation(t *testing.T) {
	testenv.Need(t, "glance", "nginx")
	web := testenv.Nginx(t, "")
	k := testenv.Keystone(t)
	n := startWithLocations(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	k.SetImageEndpoint(t, n.URL(""))
	env := k.Env("demo", "demopw", "demo")
	data := testkit.DataBytes(t, 1<<20)
	hash := publish(t, web, "one", data)
	publish(t, web, "two", data)
	a := nodetest.On(t, n.API)
	a.Token = k.Token(t, "demo", "demopw", "demo")
	id := a.Create("x", "raw")
	testenv.Run(t, env, "/usr/bin/glance", "location-add", "--url", web.URL+"/one", "--hash-algo", "sha512", "--hash-value", hash, id)
	testenv.Run(t, env, "/usr/bin/glance", "location-add", "--url", web.URL+"/two", "--metadata", `{"a": "b"}`, id)
	testenv.Run(t, env, "/usr/bin/glance", "location-update", "--url", web.URL+"/two", "--metadata", `{"c": "d"}`, id)
	testenv.Run(t, env, "/usr/bin/glance", "image-download", "--file", filepath.Join(t.TempDir(), "out"), id) // this command checks the hash
	got, _ := json.Marshal(a.Show(id)["locations"])
	want := fmt.Sprintf(`[{"metadata":{"store":"web"},"url":"%[1]s/one"},{"metadata":{"c":"d","store":"web"},"url":"%[1]s/two"}]`, web.URL)
	if !bytes.Equal(got, []byte(want)) {
		t.Errorf("got %s, want %s", got, want)
	}
	if out, err := testenv.TryRun(t, env, "/usr/bin/glance", "location-delete", "--url", web.URL+"/one", id); err == nil || !strings.Contains(out+err.Error(), "403") {
		t.Errorf("a member deletes: %v %s", err, out)
	}
	testenv.Run(t, k.Env("admin", "secret", "admin"), "/usr/bin/glance", "location-delete", "--url", web.URL+"/one", id)
	if places := a.Show(id)["locations"].([]any); len(places) != 1 {
		t.Errorf("%d locations", len(places))
	}
}

// Glance and Glimpse use the same encryption key. They read each other's locations, and the
// database contains no plain text.
func TestGlanceAndGlimpseShareEncryptedLocations(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	const key = "0123456789abcdef"
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder, "[DEFAULT]\nmetadata_encryption_key = "+key)
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "api.metadata_encryption_key="+key)
	theirs, ours := nodetest.On(t, g.Addr), nodetest.On(t, n.API)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 5<<20+7)
	first, second := theirs.Create("theirs", "raw"), ours.Create("ours", "raw")
	theirs.Upload(first, file)
	ours.Upload(second, file)
	theirs.CheckDownload(second, file)
	ours.CheckDownload(first, file)
	// With each change, Glance encrypts all locations again.
	if code, body := theirs.Text("PATCH", "/v2/images/"+second, `[{"op": "replace", "path": "/name", "value": "changed"}]`, "Content-Type", nodetest.PatchType); code != 200 {
		t.Fatal(code, body)
	}
	testkit.WaitUntil(t, "the change is seen", func() bool { return ours.Show(second)["name"] == "changed" })
	ours.CheckDownload(second, file)
	db := nodetest.OpenDatabase(t, dsn)
	var open, all int
	testkit.Must(t, db.QueryRow("SELECT (SELECT COUNT(*) FROM image_locations WHERE value LIKE '%file%') + (SELECT COUNT(*) FROM glimpse_uploads WHERE locator LIKE '%file%'), "+
		"(SELECT COUNT(*) FROM image_locations) + (SELECT COUNT(*) FROM glimpse_uploads)").Scan(&open, &all))
	if open > 0 || all != 3 {
		t.Errorf("%d of %d lie open", open, all)
	}
	for _, id := range []string{first, second} {
		if code, body := ours.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
			t.Error(code, body)
		}
		if _, err := os.Stat(filepath.Join(folder, id)); !os.IsNotExist(err) {
			t.Errorf("the data of %s still exists: %v", id, err)
		}
	}
}
