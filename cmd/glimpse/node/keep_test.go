package node

import (
	"fmt"
	"log/slog"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
)

func siteStore(t *testing.T, rules string) []string {
	return []string{"stores.site.type=file", "stores.site.path=" + t.TempDir(), "stores.site.keep=" + rules}
}

// copyUntil runs the services of rules until a condition is true.
func (r *testNode) copyUntil(what string, done func() bool) {
	r.t.Helper()
	testkit.WaitUntil(r.t, what, func() bool {
		testkit.Must(r.t, r.runner.RunNow(r.t.Context(), "import-queue"))
		testkit.Must(r.t, r.runner.RunNow(r.t.Context(), "keeper"))
		return done()
	})
}

func TestRuleCopiesImageWithoutATrace(t *testing.T) {
	n := startNode(t, discardLog(), append(siteStore(t, "[{tag: golden}]"), "stores.site.store_as=raw")...)
	u, file := n.user(), string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 256))))
	plain, golden := u.upload("", "plain"), u.upload(`"tags": ["golden"], "disk_format": "qcow2"`, file)
	n.copyUntil("the store has the image", func() bool { return u.show(golden)["stores"] == "main,site" })
	if text := u.expect(200, "GET", golden, ""); strings.Contains(text, "os_glance") || !strings.Contains(text, `"qcow2"`) {
		t.Errorf("the rule has changed the record: %s", text)
	}
	if tasks := u.expect(200, "GET", golden+"/tasks", ""); strings.Contains(tasks, "status") {
		t.Errorf("the rule has made a task: %s", tasks)
	}
	u.expect(204, "DELETE", "/v2/stores/main/"+path.Base(golden), "")
	if got := u.expect(200, "GET", golden+"/file", ""); got != file {
		t.Error("the copy has other data")
	}

	u.expect(204, "PUT", plain+"/tags/golden", "")
	n.copyUntil("the store has the second image", func() bool { return u.show(plain)["stores"] == "main,site" })
	u.expect(204, "DELETE", "/v2/stores/site/"+path.Base(plain), "")
	later := u.upload(`"tags": ["golden"]`, "later")
	n.copyUntil("the store has the third image", func() bool { return u.show(later)["stores"] == "main,site" })
	n.copyUntil("no copy is missing", func() bool { return n.missingCopies()[0].Missing == 0 })
	if got := u.show(plain)["stores"]; got != "main" {
		t.Errorf("the removed copy is back: %v", got)
	}
}

func TestCopyBeyondAQuotaIsSkippedAndShown(t *testing.T) {
	for limit, reason := range map[string]string{"api.user_storage_quota=15": "storage quota", "api.image_location_quota=1": "locations"} {
		n := startNode(t, discardLog(), append(siteStore(t, "[{tag: golden}]"), limit)...)
		golden := n.user().upload(`"tags": ["golden"]`, "ten bytes.")
		n.copyUntil("the status page has the reason", func() bool {
			_, page := n.get("ops/status.json")
			_, copies, _ := strings.Cut(page, `"kept_copies":[{"store":"site","missing":1,`)
			reasons, _, _ := strings.Cut(copies, "]")
			return strings.Contains(reasons, reason)
		})
		if _, text := n.get("ops/metrics"); !strings.Contains(text, `glimpse_keep_missing_copies{state="blocked",store="site"} 1`) {
			t.Errorf("%s: the metric is missing", limit)
		}
		if got := n.user().show(golden)["stores"]; got != "main" {
			t.Errorf("%s: the image is in %v", limit, got)
		}
	}
}

func TestRequestTakesOverTheSlowCopyOfARule(t *testing.T) {
	n := startNode(t, discardLog(), append(siteStore(t, "[{tag: golden}]"), "stores.site.keep_rate=1")...)
	golden := n.user().upload(`"tags": ["golden"]`, strings.Repeat("an hour", 500))
	n.copyUntil("the copy runs", func() bool { return strings.Contains(fmt.Sprint(n.missingCopies()), "being copied") })
	if m := n.user().runImport(golden, `{"method": {"name": "copy-image"}, "stores": ["site"]}`); m["stores"] != "main,site" {
		t.Errorf("after the request: %v", m)
	}
}

func TestTrialFollowsNoRules(t *testing.T) {
	n := startNode(t, discardLog(), append(siteStore(t, "[{tag: golden}]"), "trial=true")...)
	original := registry.RuleRecord{Node: "original", Store: "site", Rules: `{"rules": [{"tag": "golden"}]}`}
	testkit.Must(t, n.db.Keeping.RecordRules(t.Context(), []registry.RuleRecord{original}, nil))
	if err := n.keeping.Refresh(t.Context()); err != nil || n.keeping.HasRules() {
		t.Errorf("the trial has rules: %v", err)
	}
}

func TestCheckWarnsOfRulesThatAnyMemberMatches(t *testing.T) {
	dir := t.TempDir()
	writeTestFile(t, dir, "open.yaml", "publicize_image: role:member\n")
	writeTestFile(t, dir, "protected.conf", "[^site$]\ncreate = admin\nread = @\nupdate = admin\ndelete = admin\n"+
		"[.*]\ncreate = @\nread = @\nupdate = @\ndelete = @\n")
	protected := "auth.property_protection_file=" + filepath.Join(dir, "protected.conf")
	for _, c := range []struct {
		rule, set string
		warns     bool
	}{
		{"{tag: golden}", protected, true},
		{"{visibility: community}", protected, true},
		{"{visibility: public, tag: golden}", protected, false},
		{"{visibility: public}", "auth.policy_file=" + filepath.Join(dir, "open.yaml"), true},
		{"{owner: p1, name: '*'}", protected, false},
		{"{property: {site: west}}", protected, false},
		{"{property: {os_distro: debian}}", protected, true},
	} {
		sets := append(siteStore(t, "["+c.rule+"]"), c.set, "data_dir="+dir, "listen.api=127.0.0.1:0", "listen.ops=127.0.0.1:0")
		conf, err := config.Load("", nil, sets)
		testkit.Must(t, err)
		var log strings.Builder
		_, err = Check(t.Context(), conf, slog.New(slog.NewTextHandler(&log, nil)), false)
		if err != nil || strings.Contains(log.String(), "key=stores.site.keep rule=1") != c.warns {
			t.Errorf("%s with %s: %v, log %q", c.rule, c.set, err, log.String())
		}
	}
}

func TestOnlyMembersRecordRulesAndWaitForZones(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	stores, rule := []string{"centre", "site"}, "stores.site.keep=[{tag: golden}]"
	hypervisor := newFarCloud(t).start("centre", stores, rule, "node.role=client")
	if err := hypervisor.keeping.Refresh(t.Context()); err != nil || hypervisor.keeping.HasRules() {
		t.Fatalf("the hypervisor has its own rules: %v", err)
	}
	n := newFarCloud(t).start("centre", stores, rule)
	n.user().upload(`"tags": ["golden"]`, "data")
	var status string
	n.copyUntil("the copy waits", func() bool {
		status = fmt.Sprint(n.missingCopies())
		return strings.Contains(status, "waiting for")
	})
	if !strings.Contains(status, "a node of zone site") {
		t.Error(status)
	}
}
