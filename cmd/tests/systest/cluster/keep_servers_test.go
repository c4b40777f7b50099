//go:build servers

package cluster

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

// Each node knows only the store of its own zone. The centre has no rule.
func TestRulesOfASiteWorkThroughTheCentre(t *testing.T) {
	t.Parallel()
	dsn := testenv.MariaDB(t)
	centre := testenv.Glimpse(t, append(testenv.MemberSettings(t, "centre", dsn, "", t.TempDir()),
		"node.zone=centre", "stores.main.zone=centre")...)
	config := filepath.Join(t.TempDir(), "site.yaml")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, `{default_store: az1, stores: {az1: {
		type: file, path: %q, shared: true, zone: az1, keep: [{name: "golden-*"}]}}}`, t.TempDir()), 0o600))
	sets := slices.DeleteFunc(testenv.MemberSettings(t, "site", dsn, nodetest.SettingOf(centre, "listen.gossip"), ""), func(set string) bool {
		return strings.HasPrefix(set, "stores.")
	})
	site := testenv.GlimpseFromFile(t, config, append(sets, "node.zone=az1")...)
	nodetest.WaitForCluster(t, centre, site)

	a, file := nodetest.On(t, centre.API), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 5<<20)
	upload := func(name string) string {
		id := a.Create(name, "raw")
		a.Upload(id, file)
		return id
	}
	waitFor := func(what string, done func() bool) {
		t.Helper()
		testkit.WaitUntil(t, what, func() bool {
			_ = nodetest.RunService(t, centre, "keeper") // the other node may run it now
			return done()
		})
	}
	first, plain := upload("golden-1"), upload("plain")
	waitFor("the site has the first image", func() bool { return a.Show(first)["stores"] == "main,az1" })

	site.Kill()
	second := upload("golden-2")
	waitFor("the centre shows the missing copy", func() bool {
		_, page := nodetest.On(t, centre.Ops).Text("GET", "/status.json", "")
		return strings.Contains(page, `"store":"az1","zone":"az1","missing":1,`)
	})
	for command, want := range map[string]string{"store keep": "az1: 1 to copy", "top --once": "az1: 1 missing, 5.0 MiB"} {
		if out := testenv.Run(t, nil, centre.Binary(), append(strings.Fields(command), centre.Args()...)...); !strings.Contains(out, want) {
			t.Errorf("%s prints %s", command, out)
		}
	}
	site.Start()
	waitFor("the site has the second image", func() bool { return a.Show(second)["stores"] == "main,az1" })
	centre.Stop()
	nodetest.On(t, site.API).CheckDownload(second, file)
	if got := nodetest.On(t, site.API).Show(plain)["stores"]; got != "main" {
		t.Errorf("an image without a rule is in %v", got)
	}
}
