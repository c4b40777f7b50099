package node

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
)

func TestHypervisorCopiesWithoutReadingAStore(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c, stores := newFarCloud(t), []string{"site", "raw"}
	sets := []string{"stores.raw.zone=site", "stores.raw.store_as=raw"}
	member := c.start("site", stores, sets...)
	hypervisor := c.start("site", stores, append(sets, "node.role=client")...)
	u, disk := hypervisor.user(), strings.Repeat("disk", 256)
	for format, data := range map[string]string{"raw": disk, "qcow2": string(origintest.MakeQcow2([]byte(disk)))} {
		img := member.user().upload(`"disk_format": "`+format+`"`, data)
		u.expect(202, "POST", img+"/import", `{"method": {"name": "copy-image"}, "stores": ["raw"]}`)
		testkit.WaitUntil(t, "the copy ends", func() bool { return strings.Contains(u.expect(200, "GET", img+"/tasks", ""), `"success"`) })
		if got, err := os.ReadFile(filepath.Join(c.dir, "raw", path.Base(img))); string(got) != disk {
			t.Errorf("%s: the copy has other data: %v", format, err)
		}
	}
	families, err := hypervisor.metrics.reg.Gather()
	testkit.Must(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "glimpse_origin_read_bytes_total" && m.GetCounter().GetValue() > 0 {
				t.Errorf("the hypervisor has read a store: %v", m)
			}
		}
	}
}

func TestMemberRemovesFarDataOfImageThatHypervisorDeletes(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	centre, hypervisor := c.start("centre", []string{"centre"}), c.start("site", []string{"site"}, "node.role=client")
	kept, deleted := centre.user().upload("", "kept"), centre.user().upload("", "deleted")
	hypervisor.user().expect(204, "DELETE", deleted, "")
	_, err := centre.reaper.RunOnce(t.Context())
	testkit.Must(t, err)
	c.expectFiles("centre", path.Base(kept))
}
