package node

import (
	"crypto/md5"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// addFilesOfGlance stores a record with the checksum of data, and the copies in the folder of a store.
func (r *testNode) addFilesOfGlance(store, dir, data string, copies ...string) (id string) {
	id = origintest.Queue(r.t, r.db.Images, nil).ID
	var locations []image.Location
	for i, stored := range copies {
		url := secret.Text("file://" + writeTestFile(r.t, dir, fmt.Sprint(id, ".", i), stored))
		locations = append(locations, image.Location{URL: url, Metadata: map[string]string{"store": store}, Status: "active"})
	}
	_, err := r.db.Images.Update(r.t.Context(), id, func(m *image.Image) error {
		m.Status, m.Size, m.Locations = image.Active, new(int64(len(data))), locations
		m.Checksum = new(fmt.Sprintf("%x", md5.Sum([]byte(data))))
		return nil
	})
	testkit.Must(r.t, err)
	return id
}

func TestStatusNamesDamagedImageAndItsHosts(t *testing.T) {
	for _, period := range []string{"720h", "0s"} {
		dir := t.TempDir()
		n := startNode(t, discardLog(), "stores.main.path="+dir, "audit.store_period="+period)
		id := n.addFilesOfGlance("main", dir, "good data", "evil data")
		n.request("PUT", "/glimpse/v1/images/"+id+"/holds/hv7", "", "", 204)
		n.request("GET", "/v2/images/"+id+"/file", "", "", 503)
		n.waitFor("ops/status.json", 200, "damaged or missing: "+id+"; guests may use this data on hv7")
		n.waitFor("ops/metrics", 200, "glimpse_damaged_locations 1") // for the alert GlimpseImagesDamaged
	}
}

func TestStatusCountsUncheckedImages(t *testing.T) {
	dir := t.TempDir()
	n := startChanged(t, discardLog(), "", []string{"stores.main.path=" + dir}, Reload{}, func(n *Node) {
		(&testNode{Node: n, t: t}).addFilesOfGlance("main", dir, "good data", "good data")
	})
	n.waitFor("ops/status.json", 200, "compared with their hash yet: 1")
	testkit.Must(t, n.runner.RunNow(t.Context(), "store-auditor"))
	if left, err := n.db.Audits.CountUnchecked(t.Context()); left != 0 || err != nil {
		t.Errorf("%d images are left: %v", left, err)
	}
}

func TestOtherNodeRefusesRestOfDamagedImage(t *testing.T) {
	t.Parallel()
	cloud, good := newFarCloud(t), strings.Repeat("good", 1<<16)
	a, b := cloud.start("x", []string{"x"}), cloud.start("x", []string{"x"})
	testkit.WaitUntil(t, "the nodes know each other", func() bool { return len(a.cluster.Others()) == 1 })
	id := a.addFilesOfGlance("x", filepath.Join(cloud.dir, "x"), good, "evil"+good[4:], good)
	file := "/v2/images/" + id + "/file"
	if got := a.user().send("GET", file, ""); got.code == 200 && got.err == nil {
		t.Fatal("the damaged copy has an end")
	}
	if got := b.user().with("Range", "bytes=1000-").send("GET", file, ""); got.code != 409 {
		t.Errorf("the rest: %d", got.code)
	}
	if got := b.user().send("GET", file, ""); got.body != good {
		t.Errorf("from the start: %d, %v", got.code, got.err)
	}
}
