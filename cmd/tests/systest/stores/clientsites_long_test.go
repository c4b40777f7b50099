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

// Nova's backups and shelved servers are snapshots, which Nova later deletes.
func TestHypervisorDeletesSnapshotWithCopyInFarCeph(t *testing.T) {
	binary, centre, east := testenv.CephBinary(t), testenv.NewCeph(t), testenv.NewCeph(t)
	keys := func(c *testenv.CephCluster) string {
		return fmt.Sprintf("type: rbd, conf: %q, user: %s, pool: %s", c.Conf, c.User, c.Pool)
	}
	s := startTwoSites(t, binary, keys(centre)+", keep: [{name: backup}]", keys(east), cephTools(t, east, east.Pool))
	sets := testenv.MemberSettings(t, "host", nodetest.SettingOf(s.n, "registry.url"),
		nodetest.SettingOf(s.n, "listen.gossip"), "")
	sets = slices.DeleteFunc(sets, func(set string) bool { return strings.HasPrefix(set, "stores.") })
	host, args := testenv.NewGlimpse(t, append(sets, "node.role=client")...), s.east.Args()
	host.SetBinary(binary)
	host.SetFile(args[slices.Index(args, "--config")+1])
	host.Start()
	nova := nodetest.On(t, host.API)

	id := nova.Create("backup", "raw")
	s.put(id, s.newFile())
	east.RBD(t, "snap", "protect", east.Pool+"/"+id+"@snap")
	nova.Expect(202, "POST", "/v2/images/"+id+"/locations",
		fmt.Sprintf(`{"url": "rbd://%s/%s/%s/snap"}`, east.FSID, east.Pool, id), "Content-Type", "application/json")
	testkit.WaitUntil(t, "the rule has copied the snapshot", func() bool { return nova.Show(id)["stores"] == "tested,main" })
	for _, c := range []*testenv.CephCluster{centre, east} {
		c.RBD(t, "clone", "--rbd-default-clone-format", "1", c.Pool+"/"+id+"@snap", c.Pool+"/clone")
		nova.Expect(409, "DELETE", "/v2/images/"+id, "")
		c.RBD(t, "rm", "--no-progress", c.Pool+"/clone")
	}
	nova.Expect(204, "DELETE", "/v2/images/"+id, "")
	finishService(t, s.n, "reaper")
	finishService(t, s.east, "reaper")
	if left := centre.RBD(t, "ls", centre.Pool) + east.RBD(t, "ls", east.Pool); left != "" {
		t.Errorf("the pools have %q", left)
	}
}
