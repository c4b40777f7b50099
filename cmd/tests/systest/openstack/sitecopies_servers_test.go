//go:build servers

package openstack

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The copy of a rule must fit into the limit completely, although Keystone's limits let an upload exceed it.
func TestRuleWaitsForKeystoneLimit(t *testing.T) {
	k, dsn := testenv.Keystone(t), testenv.MariaDB(t)
	limits := []string{
		"auth.mode=keystone", "auth.keystone.auth_url=" + k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
		"api.use_keystone_limits=true",
	}
	k.SetImageEndpoint(t, "http://127.0.0.1:9")
	k.SetLimits(t, map[string]int{"image_size_total": 5, "image_stage_total": 10, "image_count_total": 5, "image_count_uploading": 5})
	centre := nodetest.StartAtSite(t, "n1", dsn, "centre", nodetest.ZonedFolder("centre", t.TempDir(), ""), limits...)
	site := nodetest.StartAtSite(t, "n2", dsn, "east", nodetest.ZonedFolder("east", t.TempDir(), "{name: golden}"),
		limits...)
	nodetest.WaitForSites(t, centre, site)
	a := nodetest.On(t, centre.API).WithToken(k.Token(t, "demo", "demopw", "demo"))
	file := filepath.Join(t.TempDir(), "disk")
	testkit.WaitUntil(t, "the node knows the limits", func() bool { code, _ := a.Text("GET", "/v2/info/usage", ""); return code != 503 })
	nodetest.WriteRandom(t, file, 3<<20)
	id := a.Create("golden", "raw")
	a.Upload(id, file)

	const reason = "is over a limit for image_size_total: it uses 6, the limit is 5"
	testkit.WaitUntil(t, "the status page shows the reason", func() bool {
		_ = nodetest.RunService(t, centre, "keeper") // the other node may run it now
		_, page := nodetest.On(t, centre.Ops).Text("GET", "/status.json", "")
		return strings.Contains(page, reason) || a.Show(id)["stores"] != "centre"
	})
	out := testenv.Run(t, nil, centre.Binary(), append([]string{"store", "keep"}, centre.Args()...)...)
	if stores := a.Show(id)["stores"]; !strings.Contains(out, reason) || stores != "centre" {
		t.Fatalf("the image is in %v, and store keep prints %s", stores, out)
	}

	k.SetProjectLimit(t, "demo", "image_size_total", 6)
	db := nodetest.OpenDatabase(t, dsn)
	testkit.WaitUntil(t, "the site has the image", func() bool {
		// The ten minutes until the next try pass.
		_, err := db.ExecContext(t.Context(), "UPDATE glimpse_copy_jobs SET due = 1 WHERE lease = ''")
		testkit.Must(t, err)
		return a.Show(id)["stores"] == "centre,east"
	})
	if usage := a.Expect(200, "GET", "/v2/info/usage", ""); !strings.Contains(usage, `"image_size_total":{"usage":6,`) {
		t.Errorf("the copy does not count: %s", usage)
	}
}
