//go:build long

package stores

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// startTwoCephs returns the Ceph of the site east.
func startTwoCephs(t *testing.T, more ...string) (twoSites, *testenv.CephCluster) {
	binary := testenv.CephBinary(t) // skips the test if Ceph is missing
	keys := func(c *testenv.CephCluster) string {
		return fmt.Sprintf("type: rbd, conf: %q, user: %s, pool: %s, thin_provisioning: true", c.Conf, c.User, c.Pool)
	}
	east := testenv.NewCeph(t)
	return startTwoSites(t, binary, keys(testenv.NewCeph(t)), keys(east), cephTools(t, east, east.Pool), more...), east
}

func TestDataInTheCephOfAnotherZoneGetsItsName(t *testing.T) {
	s, _ := startTwoCephs(t)
	s.checkRenameFromTheCentre()
}

// The test follows "Close a site" in docs/sites.md.
func TestSiteWithCephCloses(t *testing.T) {
	s, c := startTwoCephs(t, "api.delayed_delete=true", "api.scrub_time=1h")
	c.NewPool(t, "vms")
	s.east.Stop()
	s.east.Start("stores.tested.keep=[{name: golden}]")
	files := map[string]string{}
	add := func(at nodetest.API, name string) string {
		id := s.Create(name, "raw")
		files[id] = s.newFile()
		at.Upload(id, files[id])
		return id
	}
	inEast := func() []string { return strings.Fields(s.run("store list --images tested", true)) }
	east, golden := s.atEast().API, add(s.API, "golden")
	testkit.WaitUntil(t, "the rule has copied the image", func() bool { return slices.Contains(inEast(), golden) })
	v1, v2, deactivated, deleted := add(east, "v1"), add(east, "v2"), add(east, "deactivated"), add(east, "deleted")
	c.RBD(t, "clone", "--rbd-default-clone-format", "1", c.Pool+"/"+v1+"@snap", "vms/v1")
	c.RBD(t, "clone", "--rbd-default-clone-format", "2", c.Pool+"/"+v2+"@snap", "vms/v2")
	s.Expect(204, "POST", "/v2/images/"+deactivated+"/actions/deactivate", "")
	s.Expect(204, "DELETE", "/v2/images/"+deleted, "")
	snapshot := s.Create("snapshot", "raw")
	files[snapshot] = s.newFile()
	s.put(snapshot, files[snapshot])
	s.Expect(202, "POST", "/v2/images/"+snapshot+"/locations",
		fmt.Sprintf(`{"url": "rbd://%s/%s/%s/snap"}`, c.FSID, c.Pool, snapshot), "Content-Type", "application/json")
	testkit.WaitUntil(t, "the snapshot is active", func() bool { return s.Show(snapshot)["status"] == "active" })

	s.east.Stop()
	s.east.Start("stores.tested.keep=[]")
	nodetest.WaitForCluster(t, s.n, s.east)
	const move = "store copy --all --from tested --to main --move"
	s.checkRefusal(move, "2 images were not moved")
	add(s.API, "golden")
	if left := inEast(); len(left) != 2 || !slices.Contains(left, v1) || !slices.Contains(left, deactivated) {
		t.Errorf("the site has the images %q", left)
	}
	s.checkRefusal("store forget tested", "Images have copies")

	c.RBD(t, "flatten", "--no-progress", "vms/v1")
	s.Expect(204, "POST", "/v2/images/"+deactivated+"/actions/reactivate", "")
	s.run(move, true, "2 moved", "parents of clones in its trash (1)")
	if left := inEast(); len(left) > 0 {
		t.Errorf("the site has the images %q", left)
	}
	finishService(t, s.east, "reaper")
	s.checkRefusal("store forget tested", "The node east runs")
	if left, trash := c.RBD(t, "ls", c.Pool), c.RBD(t, "trash", "ls", c.Pool); left != "" || len(strings.Fields(trash)) != 2 || !strings.Contains(trash, v2) {
		t.Errorf("the pool has %q, and its trash %q", left, trash)
	}

	s.east.Stop()
	testkit.WaitUntil(t, "the centre misses the node", func() bool { return strings.Contains(s.run("cluster status", true), "stopped") })
	s.run("cluster forget --zone east", true, "forgot node east")
	s.run("store forget tested", true)
	s.run("image restore "+deleted, true)
	s.run("doctor", true, "no findings")
	s.checkFindings("", nil, nil)
	s.run("store verify main", true, fmt.Sprint(len(files), " images read, 0 damaged"))
	for id, file := range files {
		s.CheckDownload(id, file)
	}
	for clone, id := range map[string]string{"vms/v1": v1, "vms/v2": v2} {
		if c.RBD(t, "export", "--no-progress", clone, "-") != contentOf(t, files[id]) {
			t.Errorf("the clone %s has other data", clone)
		}
	}
}
