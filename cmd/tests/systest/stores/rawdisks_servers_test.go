//go:build servers

package stores

import (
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

// A guest and a volume from a qcow2 image are clones, however the image arrives. Holes take no space in Ceph.
func TestQcow2ImagesBecomeClones(t *testing.T) {
	h := newHost(t)
	disk, file := nodetest.MakeQcow2(t)
	qcow2, err := os.ReadFile(file)
	testkit.Must(t, err)
	web := httptest.NewServer(http.FileServer(http.Dir(filepath.Dir(file))))
	t.Cleanup(web.Close)
	n := startWithCeph(t, h.c, append(nodetest.ImportSettings, "stores.ceph.store_as=raw")...)
	user, _ := userAndService(t, n)
	admin := user.WithRole("p", "admin")
	hash := nodetest.SHA512(t, disk)
	for way, send := range map[string]func(id string){
		"upload": func(id string) { user.Upload(id, file) },
		"glance-direct": func(id string) {
			user.Stage(id, string(qcow2))
			user.ImportImage(id, `{"method": {"name": "glance-direct"}}`)
			user.CheckImport(id)
		},
		"web-download": func(id string) {
			user.ImportImage(id, nodetest.WebDownload(web.URL+"/qcow2"))
			user.CheckImport(id)
		},
		"copy to Ceph": func(id string) {
			user.Expect(204, "PUT", "/v2/images/"+id+"/file", string(qcow2), "Content-Type", "application/octet-stream", "X-Image-Meta-Store", "main")
			if m := user.Show(id); m["disk_format"] != "qcow2" {
				t.Errorf("the other store has changed the image: %v", m)
			}
			admin.ImportImage(id, `{"method": {"name": "copy-image"}, "stores": ["ceph"]}`)
			admin.WaitForTasks(id)
			admin.Expect(204, "DELETE", "/v2/stores/main/"+id, "") // the direct URL is then that of Ceph
		},
	} {
		t.Run(way, func(t *testing.T) {
			h := cephClient{t, h.c}
			id := user.Create("x", "qcow2")
			send(id)
			m := user.Show(id)
			if m["status"] != "active" || m["disk_format"] != "raw" || m["size"] != float64(nodetest.SparseDisk) || m["virtual_size"] != float64(nodetest.SparseDisk) || m["os_hash_value"] != hash || m["os_glance_uploaded_hash"] != "sha512:"+nodetest.SHA512(t, file) {
				t.Errorf("got %v", m)
			}
			url := h.direct(user, id)
			h.call("boot", url, "raw", "vms", "vm_disk")
			h.disk("vms", "vm_disk", disk)
			if way == "upload" { // Cinder makes almost the same calls as Nova
				h.call("volume", url, "raw", "volumes", "volume")
				h.call("remove", "volumes", "volume")
			}
			if n := strings.Count(fmt.Sprint(h.list(h.c.Pool)), "rbd_data."); n > 2*(nodetest.SparseData/(8<<20)+2) { // with the uploaded file
				t.Errorf("%d objects in the pool for %d MiB of data", n, nodetest.SparseData>>20)
			}
			h.call("remove", "vms", "vm_disk")
			user.Expect(204, "DELETE", "/v2/images/"+id, "")
			finishService(t, n, "reaper") // the uploaded file
			h.empty(h.c.Pool)
		})
	}
}

// Images that exist already become raw disks while the node runs. A repeated command has nothing to do.
func TestStoreConvert(t *testing.T) {
	h := newHost(t)
	disk, file := nodetest.MakeQcow2(t)
	n := startWithCeph(t, h.c)
	user, _ := userAndService(t, n)
	id, other := user.Create("x", "qcow2"), user.Create("y", "raw")
	user.Upload(id, file)
	user.Upload(other, disk)
	convert := func(want string, images ...string) {
		t.Helper()
		out, err := testenv.TryRun(t, nil, testenv.CephBinary(t), append(append([]string{"store", "convert", "ceph"}, images...), n.Args()...)...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("%v\n%s", err, out)
		}
	}
	convert("1 converted, 0 failed")
	convert("0 converted, 0 failed")
	testkit.WaitUntil(t, "the node has the new record", func() bool { return user.Show(id)["disk_format"] == "raw" })
	if m := user.Show(id); m["os_hash_value"] != nodetest.SHA512(t, disk) || m["size"] != float64(nodetest.SparseDisk) {
		t.Errorf("got %v", m)
	}
	user.CheckDownload(id, disk)
	h.call("boot", h.direct(user, id), "raw", "vms", "vm_disk")
	h.disk("vms", "vm_disk", disk)
	h.call("remove", "vms", "vm_disk")

	for name := range strings.FieldsSeq(h.c.RBD(t, "ls", h.c.Pool)) { // other tests use the pool, and the former data stays for days
		for _, command := range []string{"snap unprotect", "snap rm", "rm"} {
			at := h.c.Pool + "/" + name
			if command != "rm" {
				at += "@snap"
			}
			h.c.RBD(t, append(strings.Fields(command), at)...)
		}
	}
}
