//go:build servers

package cluster

import (
	"context"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestDrainKeepsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	dsn, common, join := testenv.MariaDB(t), t.TempDir(), ""
	var nodes []*testenv.Node
	for _, name := range []string{"stays", "lost", "copied"} {
		nodes = append(nodes, testenv.Glimpse(t, append(testenv.MemberSettings(t, name, dsn, join, t.TempDir()), "stores.main.shared=false",
			"stores.common.type=file", "stores.common.shared=true", "stores.common.path="+common)...))
		join = nodetest.SettingOf(nodes[0], "listen.gossip")
	}
	nodetest.WaitForCluster(t, nodes...)
	stays, lost, copied := nodes[0], nodes[1], nodes[2]
	command := func(n *testenv.Node, line string) (string, bool) {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Limit)
		defer cancel()
		out, err := exec.CommandContext(ctx, testenv.Binary(t), append(strings.Fields(line), n.Args()...)...).CombinedOutput()
		return string(out), err == nil
	}
	upload := func(n *testenv.Node, data string) string {
		a := nodetest.On(t, n.API)
		id := a.Create("image", "raw")
		a.Expect(http.StatusNoContent, "PUT", "/v2/images/"+id+"/file", data, "Content-Type", "application/octet-stream")
		return id
	}
	drain := func(n *testenv.Node, line string) {
		t.Helper()
		if out, ok := command(n, line); !ok {
			t.Fatal(out)
		}
		<-n.Done()
		n.Stop()
	}
	elsewhere, only, saved, deleted := upload(stays, "elsewhere"), upload(lost, "only"), upload(copied, "saved"), upload(copied, "deleted")
	nodetest.On(t, copied.API).Expect(http.StatusNoContent, "DELETE", "/v2/images/"+deleted, "")
	if out, ok := command(stays, "serve --check"); !ok || !strings.Contains(out, "are not shared") {
		t.Errorf("serve --check: %s", out)
	}

	// The way out in the refusal works.
	out, ok := command(copied, "cluster drain")
	if ok || !strings.Contains(out, saved) || !strings.Contains(out, "store copy --all --from main") || !strings.Contains(out, "1 image:") {
		t.Fatalf("drain with the only copy: %s", out)
	}
	if out, ok := command(copied, "store copy --all --from main --to common"); !ok {
		t.Fatal(out)
	}
	drain(copied, "cluster drain")
	testkit.WaitUntil(t, "db check finds no problem", func() bool { _, ok := command(stays, "db check"); return ok })

	// A file without a noted node, as a Glance writes it, counts on the node that has it.
	db := nodetest.OpenDatabase(t, dsn)
	unnoted := upload(lost, "unnoted")
	_, err := db.ExecContext(t.Context(),
		"DELETE FROM glimpse_location_node WHERE location_id IN (SELECT id FROM image_locations WHERE image_id IN (?, ?))", unnoted, elsewhere)
	testkit.Must(t, err)
	if out, ok := command(lost, "cluster drain"); ok || !strings.Contains(out, unnoted) || !strings.Contains(out, "2 images:") {
		t.Fatalf("drain with a file of a Glance: %s", out)
	}

	drain(lost, "cluster drain --force")
	out, ok = command(stays, "db check")
	if ok || !strings.Contains(out, only) || !strings.Contains(out, "node lost") || strings.Contains(out, saved) {
		t.Errorf("db check: %s", out)
	}
	hasProblem := func(text string) bool {
		_, report := nodetest.On(t, stays.Ops).Text("GET", "/status.json", "")
		problems, _, _ := strings.Cut(report, `"refresh_seconds"`)
		return strings.Contains(problems, text)
	}
	testkit.WaitUntil(t, "the status page names the node", func() bool { return hasProblem("node lost (") })
	testkit.WaitUntil(t, "the cache has dropped the image", func() bool {
		command(stays, "cache remove --all")
		// The body stays unread, because it breaks if the node drops the image after the headers.
		resp := nodetest.On(t, stays.API).Do("GET", "/v2/images/"+only+"/file", nil)
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusServiceUnavailable
	})
	testkit.WaitUntil(t, "the log of the download names the node", func() bool {
		return strings.Contains(stays.Log(), "the file is in the folder of node lost (")
	})
	nodetest.On(t, stays.API).Expect(http.StatusOK, "GET", "/v2/images/"+saved+"/file", "")
	for range 3 {
		nodetest.On(t, stays.API).Expect(http.StatusServiceUnavailable, "GET", "/v2/images/"+only+"/file", "")
	}

	lost.Start()
	testkit.WaitUntil(t, "the status page has no problem", func() bool { return !hasProblem("node lost (") && !hasProblem("transfers_fail") })

	// The other copy is read at once, also before the gossip has noticed the failure.
	if out, ok := command(lost, "store copy --to common "+only); !ok {
		t.Fatal(out)
	}
	testkit.WaitUntil(t, "the other node knows the copy", func() bool { return nodetest.On(t, stays.API).Show(only)["stores"] != "main" })
	lost.Kill()
	nodetest.On(t, stays.API).Expect(http.StatusOK, "GET", "/v2/images/"+only+"/file", "")
}
