package node

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends/file"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/opsapi"
)

func (r *testNode) diagnose() diagnosis.Result {
	r.t.Helper()
	c, err := opsapi.NewRemoteClient(r.ops.ln.Addr().String(), opsapi.Credentials{})
	testkit.Must(r.t, err)
	defer c.Close()
	var result diagnosis.Result
	testkit.WaitUntil(r.t, "all nodes answer in time", func() bool {
		result, err = c.Diagnose(r.t.Context())
		testkit.Must(r.t, err)
		return !slices.ContainsFunc(result.Problems, opsapi.IsSilence)
	})
	return result
}

// The certificates of farCloud expire soon.
func withoutCertificates(all []diagnosis.Problem) []diagnosis.Problem {
	return slices.DeleteFunc(all, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.CertificateExpires })
}

func TestAnyNodeNamesDifferenceAtOnce(t *testing.T) {
	t.Parallel()
	cloud, rules := newFarCloud(t), writeTestFile(t, t.TempDir(), "policy.yaml", "# no rules")
	a := cloud.start("x", []string{"x"}, "node.name=a")
	cloud.start("x", []string{"x"}, "node.name=b")
	c := cloud.start("y", []string{"y"}, "node.name=c", "auth.policy_file="+rules, "cluster.edge=true")
	if got := a.diagnose(); len(withoutCertificates(got.Problems)) > 0 || len(got.Nodes) != 3 {
		t.Fatalf("a sound cluster: %+v", got)
	}
	testkit.Must(t, os.WriteFile(rules, []byte(`download_image: "!"`), 0o600))
	testkit.WaitUntil(t, "the rule is in force", func() bool { effect, _ := c.policy.Engine().Effect(); return len(effect) > 0 })
	got := withoutCertificates(a.diagnose().Problems)
	if len(got) != 1 || got[0].Cause != "auth.policy_file on c differs from that on a, b (rules download_image)" || got[0].Nodes[0] != "c" {
		t.Errorf("%+v", got)
	}
	if _, page := a.get("ops/status.json"); strings.Contains(page, "policy_file") {
		t.Errorf("the status does not wait: %s", page)
	}
}

func TestFactsShowFilesOfSharedFolder(t *testing.T) {
	t.Parallel()
	n := newFarCloud(t).start("x", []string{"x"})
	n.user().upload("", "data")
	newest, err := n.db.Inventory.NewestLocations(t.Context(), time.Now().Add(time.Minute), 5)
	if err != nil || len(newest) != 1 || !strings.HasPrefix(newest[0].URL.Reveal(), "file://") {
		t.Errorf("%v, %v", newest, err)
	}
	if young, err := n.db.Inventory.NewestLocations(t.Context(), time.Now().Add(-time.Hour), 5); err != nil ||
		len(young) > 0 {
		t.Errorf("%v, %v", young, err)
	}
	testkit.WaitUntil(t, "the facts have the marker "+file.MarkerName, func() bool {
		facts, err := n.askNode(t.Context(), n.id, factsTopic, []byte("{}"))
		return err == nil && strings.Contains(string(facts), `"inode"`)
	})
}
