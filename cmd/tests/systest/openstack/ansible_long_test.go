//go:build long

package openstack

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// ansible runs the real module openstack.cloud.image against a node.
type ansible struct {
	nodetest.API
	dir string // contains the files of the plays
}

// play runs tasks with variables, and checks that the output has all wanted texts.
func (a ansible) play(tasks, variables string, want ...string) {
	a.T.Helper()
	home := testenv.CachedFile(a.T, "ansible")
	const playbook = "[{hosts: localhost, gather_facts: false, tasks: [import_tasks: tasks.yaml]}]"
	a.write("play.yaml", []byte(playbook))
	a.write("tasks.yaml", []byte(tasks))
	env := []string{"HOME=" + a.dir, "LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=true", "ANSIBLE_HOME=" + a.dir, "OS_AUTH_TYPE=none", "OS_ENDPOINT=" + a.Base}
	out, _ := testenv.TryRun(a.T, env, home+"/bin/ansible-playbook", "--extra-vars", variables, filepath.Join(a.dir, "play.yaml"))
	for _, text := range want {
		if !strings.Contains(out, text) {
			a.T.Fatalf("the output lacks %q:\n%s", text, out)
		}
	}
}

func (a ansible) write(name string, data []byte) {
	a.T.Helper()
	testkit.Must(a.T, os.WriteFile(filepath.Join(a.dir, name), data, 0o600))
}

// named returns the only image with a name, or nil.
func (a ansible) named(name string) map[string]any {
	a.T.Helper()
	var list struct{ Images []map[string]any }
	_, text := a.Text("GET", "/v2/images?name="+name, "")
	if err := json.Unmarshal([]byte(text), &list); err != nil || len(list.Images) > 1 {
		a.T.Fatal(err, text)
	}
	if len(list.Images) == 0 {
		return nil
	}
	return list.Images[0]
}

func (a ansible) checkVerified(name, format, hash string) {
	a.T.Helper()
	if m := a.named(name); m["status"] != "active" || m["disk_format"] != format || m["os_glance_verified_hash"] != hash ||
		!strings.Contains(fmt.Sprint(m["tags"]), "glimpse_expected_hash="+hash) {
		a.T.Errorf("%s: %v", name, m)
	}
}

// The module sets properties only after the upload, so its users need tags.
func TestAnsibleVerifiesAndKeepsFilesWithTags(t *testing.T) {
	_, path := nodetest.MakeQcow2(t)
	file, err := os.ReadFile(path)
	testkit.Must(t, err)
	n := testenv.Glimpse(t, append(nodetest.ImportSettings, "stores.main.store_as=raw", "import.plugins=[image_decompression]")...)
	a := ansible{nodetest.On(t, n.API), t.TempDir()}
	a.write("debian-13.qcow2", file)
	hash, other := fmt.Sprintf("sha256:%x", sha256.Sum256(file)), fmt.Sprintf("sha256:%x", sha256.Sum256(nil))
	variables := func(hash string) string {
		return fmt.Sprintf("md5=%x %s", md5.Sum(file), strings.Replace(hash, ":", "=", 1))
	}

	manual := testenv.DocBlocks(t, "yaml")["ansible"]
	a.play(manual, variables(other), "failed=1", "The file has the hash "+hash)
	if m := a.named("debian-13"); m != nil {
		t.Fatalf("after a mismatch: %v", m)
	}
	a.play(manual+manual, variables(hash), "ok=2", "changed=1", "failed=0")
	a.checkVerified("debian-13", "qcow2", hash)

	// A late property fails the play, and leaves the image as it is.
	a.play(fmt.Sprintf("- openstack.cloud.image: {name: late, filename: debian-13.qcow2, properties: {glimpse_expected_hash: %q}}", "sha512:"+strings.Repeat("0", 128)),
		"", "failed=1", "With Ansible, use the tag")
	if m := a.named("late"); m["status"] != "active" || !a.CanDownload(fmt.Sprint(m["id"])) {
		t.Errorf("after a late property: %v", m)
	}

	// The data of these images does not have the hash in their tag.
	var archive bytes.Buffer
	w := gzip.NewWriter(&archive)
	_, err = w.Write(file)
	testkit.Must(t, errors.Join(err, w.Close()))
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(archive.Bytes()) }))
	t.Cleanup(web.Close)
	archiveHash := fmt.Sprintf("sha256:%x", sha256.Sum256(archive.Bytes()))
	a.play(fmt.Sprintf(`
- openstack.cloud.image: {name: converted, filename: debian-13.qcow2, tags: ["glimpse_expected_hash=%[1]s"], properties: {glimpse_expected_hash: %[1]q}}
- openstack.cloud.image: {name: unpacked, use_import: true, import_method: web-download, uri: %[2]q,
    tags: ["glimpse_expected_hash=%[3]s", glimpse_store_as=original]}
`, hash, web.URL+"/disk.qcow2.gz", archiveHash), "", "changed=2", "failed=0")
	a.CheckImport(fmt.Sprint(a.named("unpacked")["id"]))
	a.checkVerified("converted", "raw", hash)
	a.checkVerified("unpacked", "qcow2", archiveHash)

	target := ansible{API: nodetest.On(t, testenv.Glimpse(t).API)}
	for _, command := range []string{"copy", "compare"} {
		testenv.Run(t, nil, testenv.Binary(t), "replicate", command, "--from", a.Base, "--to", target.Base)
	}
	for _, name := range []string{"converted", "unpacked"} {
		if m, copied := a.named(name), target.named(name); copied["os_hash_value"] != m["os_hash_value"] ||
			!strings.Contains(fmt.Sprint(copied["tags"]), "glimpse_expected_hash") {
			t.Errorf("the copy of %v is %v", m, copied)
		}
	}
}
