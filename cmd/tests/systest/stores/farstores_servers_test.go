//go:build servers

package stores

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Only the node of the site has the Ceph in its configuration. All requests and commands go to the node of the centre.
func TestCephOfAnotherZoneWorksThroughAnyNode(t *testing.T) {
	h, dsn, images := newHost(t), testenv.MariaDB(t), t.TempDir()
	ofSite := testenv.MemberSettings(t, "site", dsn, "", images)
	site := startWithCeph(t, h.c, append(ofSite, "node.zone=site", "stores.ceph.zone=site", "stores.ceph.store_as=raw")...)
	join := strings.TrimPrefix(ofSite[1], "listen.gossip=")
	centre := testenv.CephGlimpse(t, append(testenv.MemberSettings(t, "centre", dsn, join, images),
		"node.zone=centre", "auth.mode=trusted-headers", "api.show_image_direct_url=true")...)
	user := nodetest.On(t, centre.API).WithRole("p", "member,reader")
	admin := nodetest.On(t, centre.API).WithRole("p", "admin")
	command := func(args ...string) string {
		return testenv.Run(t, nil, centre.Binary(), append(args, centre.Args()...)...)
	}
	expectInPool := func(id string, want bool) {
		t.Helper()
		if got := strings.Fields(h.c.RBD(t, "ls", h.c.Pool)); slices.Contains(got, id) != want {
			t.Errorf("the pool has %v; want %s in it: %v", got, id, want)
		}
	}
	disk, file := nodetest.MakeQcow2(t)
	qcow2, err := os.ReadFile(file)
	testkit.Must(t, err)
	for _, n := range []*testenv.Node{site, centre} {
		testenv.Run(t, nil, n.Binary(), append([]string{"store", "clean"}, n.Args()...)...) // waits for a heartbeat
	}

	converted := user.Create("x", "qcow2")
	user.Expect(204, "PUT", "/v2/images/"+converted+"/file", string(qcow2),
		"Content-Type", "application/octet-stream", "X-Image-Meta-Store", "ceph")
	h.disk(h.c.Pool, converted, disk)
	if out := command("store", "verify", "ceph", converted); !strings.Contains(out, "1 images read, 0 damaged") {
		t.Error(out)
	}
	if out := command("store", "check", "ceph"); !strings.Contains(out, "written, read, deleted") {
		t.Error(out)
	}

	// Nova writes a snapshot to the pool, and names no store.
	snapshot, data := user.Create("snapshot", "raw"), filepath.Join(t.TempDir(), "snapshot")
	nodetest.WriteRandom(t, data, 1<<20)
	location := fmt.Sprintf(`{"url": "rbd://%s/%s/%s/snap"}`, h.c.FSID, h.c.Pool, snapshot)
	user.Expect(400, "POST", "/v2/images/"+snapshot+"/locations", location, "Content-Type", "application/json")
	h.c.RBD(t, "import", "--no-progress", data, h.c.Pool+"/"+snapshot)
	h.c.RBD(t, "snap", "create", h.c.Pool+"/"+snapshot+"@snap")
	h.c.RBD(t, "snap", "protect", h.c.Pool+"/"+snapshot+"@snap")
	user.Expect(202, "POST", "/v2/images/"+snapshot+"/locations", location, "Content-Type", "application/json")
	testkit.WaitUntil(t, "the snapshot is active", func() bool { return user.Show(snapshot)["status"] == "active" })
	user.CheckDownload(snapshot, data)
	command("store", "copy", "--to", "main", snapshot)

	h.c.RBD(t, "clone", "--rbd-default-clone-format", "1", h.c.Pool+"/"+snapshot+"@snap", "volumes/far-volume")
	user.Expect(409, "DELETE", "/v2/images/"+snapshot, "")
	admin.Expect(409, "DELETE", "/v2/stores/ceph/"+snapshot, "")
	if stores := user.Show(snapshot)["stores"].(string); !strings.Contains(stores, "ceph") {
		t.Errorf("the image is in %s", stores)
	}
	move := []string{"store", "copy", "--from", "ceph", "--to", "main", "--move", snapshot}
	out, err := testenv.TryRun(t, nil, centre.Binary(), append(move, centre.Args()...)...)
	if err == nil || !strings.Contains(out, "flatten") || strings.Contains(out, "trash") {
		t.Errorf("a move with a clone of format 1: %v\n%s", err, out)
	}
	h.c.RBD(t, "rm", "--no-progress", "volumes/far-volume")
	h.c.RBD(t, "clone", "--rbd-default-clone-format", "2", h.c.Pool+"/"+snapshot+"@snap", "volumes/far-volume")
	admin.Expect(204, "DELETE", "/v2/stores/ceph/"+snapshot, "")
	expectInPool(snapshot, false)
	const parents = "parents of clones in its trash (1), so its pool must stay"
	report, _ := testenv.TryRun(t, nil, centre.Binary(), append([]string{"doctor"}, centre.Args()...)...)
	if out := command(move...); !strings.Contains(out, parents) || !strings.Contains(report, parents) {
		t.Errorf("the parent in the trash is missing:\n%s\n%s", out, report)
	}
	h.c.RBD(t, "rm", "--no-progress", "volumes/far-volume")

	site.Stop()
	user.Expect(503, "DELETE", "/v2/images/"+converted, "")
	expectInPool(converted, true)
	site.Start()
	testkit.WaitUntil(t, "the image is deleted", func() bool {
		code, _ := user.Text("DELETE", "/v2/images/"+converted, "")
		return code == 204
	})
	testkit.WaitUntil(t, "the pool is empty", func() bool {
		testenv.Run(t, nil, site.Binary(), append([]string{"store", "clean"}, site.Args()...)...) // runs the reaper
		return !strings.Contains(h.c.RBD(t, "ls", h.c.Pool), converted)
	})
}

// Swift needs Glance's name before the first byte. The locations contain credentials, which the centre reads from the database.
func TestSwiftOfAnotherZoneGetsGlancesNames(t *testing.T) {
	i, dsn, images := newIronic(t, 0), testenv.MariaDB(t), t.TempDir()
	ofSite := testenv.MemberSettings(t, "site", dsn, "", images)
	site := testenv.Glimpse(t, slices.Concat(ofSite, i.storeKeys(),
		[]string{"node.zone=site", "stores.swift.zone=site", "stores.swift.location_credentials=true"})...)
	join := strings.TrimPrefix(ofSite[1], "listen.gossip=")
	centre := testenv.Glimpse(t, append(testenv.MemberSettings(t, "centre", dsn, join, images), "node.zone=centre")...)
	a, file := nodetest.On(t, centre.API), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 9<<20)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	testenv.Run(t, nil, site.Binary(), append([]string{"store", "clean"}, site.Args()...)...) // waits for a heartbeat

	id := a.Create("x", "raw")
	a.Expect(204, "PUT", "/v2/images/"+id+"/file", string(data), "Content-Type", "application/octet-stream", "X-Image-Meta-Store", "swift")
	i.check("after the upload", id, file)
	out := testenv.Run(t, nil, centre.Binary(), append([]string{"store", "verify", "swift"}, centre.Args()...)...)
	if !strings.Contains(out, "1 images read, 0 damaged") {
		t.Error(out)
	}
	a.Expect(204, "DELETE", "/v2/images/"+id, "")
	if left := i.objectsOf(id); len(left) > 0 {
		t.Errorf("the store still has %v", left)
	}
}
