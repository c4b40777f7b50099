//go:build servers

package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// startAtSite starts a node in the zone of a store. stores is the YAML of all stores that the node knows.
func startAtSite(t *testing.T, name, dsn, zone, stores string, sets ...string) *testenv.Node {
	t.Helper()
	config := filepath.Join(t.TempDir(), "site.yaml")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "{default_store: %s, node: {zone: %[1]s}, stores: {%s}}", zone, stores), 0o600))
	member := slices.DeleteFunc(testenv.MemberSettings(t, name, dsn, "", ""), func(set string) bool { return strings.HasPrefix(set, "stores.") })
	return testenv.GlimpseFromFile(t, config, append(member, sets...)...)
}

// zonedFolder returns the YAML of a file store whose zone has the name of the store.
func zonedFolder(store, path, keep string) string {
	return fmt.Sprintf("%s: {type: file, path: %q, shared: true, zone: %[1]s, keep: [%[3]s]}", store, path, keep)
}

// waitForSites waits until each node has recorded its stores and rules, and has read those of the others.
func waitForSites(t *testing.T, nodes ...*testenv.Node) {
	t.Helper()
	waitForCluster(t, nodes...)
	for _, n := range slices.Concat(nodes, nodes) {
		testkit.WaitUntil(t, "the node has exchanged its rules", func() bool { return runService(t, n, "keeper") == nil })
	}
}

// The copy of a rule must fit into the limit completely, although Keystone's limits let an upload exceed it.
func TestRuleWaitsForKeystoneLimit(t *testing.T) {
	k, dsn := testenv.Keystone(t), testenv.MariaDB(t)
	limits := []string{
		"auth.mode=keystone", "auth.keystone.auth_url=" + k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
		"api.use_keystone_limits=true",
	}
	k.SetImageEndpoint(t, "http://127.0.0.1:9")
	k.SetLimits(t, map[string]int{"image_size_total": 5, "image_stage_total": 10, "image_count_total": 5, "image_count_uploading": 5})
	centre := startAtSite(t, "n1", dsn, "centre", zonedFolder("centre", t.TempDir(), ""), limits...)
	site := startAtSite(t, "n2", dsn, "east", zonedFolder("east", t.TempDir(), "{name: golden}"), limits...)
	waitForSites(t, centre, site)
	a, file := on(t, centre.API).withToken(k.Token(t, "demo", "demopw", "demo")), filepath.Join(t.TempDir(), "disk")
	testkit.WaitUntil(t, "the node knows the limits", func() bool { code, _ := a.text("GET", "/v2/info/usage", ""); return code != 503 })
	random(t, file, 3<<20)
	id := a.create("golden", "raw")
	a.upload(id, file)

	const reason = "is over a limit for image_size_total: it uses 6, the limit is 5"
	testkit.WaitUntil(t, "the status page shows the reason", func() bool {
		_ = runService(t, centre, "keeper") // the other node may run it now
		_, page := on(t, centre.Ops).text("GET", "/status.json", "")
		return strings.Contains(page, reason) || a.show(id)["stores"] != "centre"
	})
	out := testenv.Run(t, nil, centre.Binary(), append([]string{"store", "keep"}, centre.Args()...)...)
	if stores := a.show(id)["stores"]; !strings.Contains(out, reason) || stores != "centre" {
		t.Fatalf("the image is in %v, and store keep prints %s", stores, out)
	}

	k.SetProjectLimit(t, "demo", "image_size_total", 6)
	db := database(t, dsn)
	testkit.WaitUntil(t, "the site has the image", func() bool {
		// The ten minutes until the next try pass.
		_, err := db.ExecContext(t.Context(), "UPDATE glimpse_copy_jobs SET due = 1 WHERE lease = ''")
		testkit.Must(t, err)
		return a.show(id)["stores"] == "centre,east"
	})
	if usage := a.expect(200, "GET", "/v2/info/usage", ""); !strings.Contains(usage, `"image_size_total":{"usage":6,`) {
		t.Errorf("the copy does not count: %s", usage)
	}
}
