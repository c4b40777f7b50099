//go:build servers

package integrity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestOperatorControlsServices(t *testing.T) {
	t.Parallel()
	n := testenv.Cluster(t, 1, "api.delayed_delete=true", "notifications.webhook_url=http://127.0.0.1:9/", "notifications.transport_url=rabbit://u:p@127.0.0.1:9/")[0]
	run := func(args ...string) (string, error) {
		return testenv.TryRun(t, nil, testenv.Binary(t), append(append([]string{"service"}, args...), n.Args()...)...)
	}
	// The completion of names offers exactly the services that can run.
	names := strings.Fields(testenv.Run(t, nil, testenv.Binary(t), "__complete", "--", "service", "run", ""))
	testkit.WaitUntil(t, "all services are listed", func() bool {
		out, err := run("list")
		testkit.Must(t, err)
		for _, name := range names {
			if !strings.Contains(out, name) {
				return false
			}
		}
		return len(names) > 5 && strings.Count(out, " waiting ")+strings.Count(out, " running ") == len(names)
	})
	for _, name := range []string{"reaper", "purger"} { // the second one runs once per cluster
		if out, err := run("run", name); err != nil || !strings.Contains(out, name) || strings.Contains(out, "never") {
			t.Errorf("run %s: %v\n%s", name, err, out)
		}
		if out, err := run("pause", name); err != nil || !strings.Contains(out, "paused") {
			t.Errorf("pause %s: %v\n%s", name, err, out)
		}
		if _, err := run("run", name); err == nil || !strings.Contains(err.Error(), "resume it first") {
			t.Errorf("run the paused %s: %v", name, err)
		}
		if out, err := run("resume", name); err != nil || strings.Contains(out, "paused") {
			t.Errorf("resume %s: %v\n%s", name, err, out)
		}
	}
	if out, err := run("limit", "auditor", "--bytes", "50MiB", "--requests=7"); err != nil || !strings.Contains(out, "50 MiB/s, 7 requests/s") {
		t.Errorf("limit: %v\n%s", err, out)
	}
	if out, err := run("limit", "auditor", "--bytes=0"); err != nil || strings.Contains(out, "MiB/s") || !strings.Contains(out, "7 requests/s") {
		t.Errorf("remove a limit: %v\n%s", err, out)
	}
	if _, err := run("limit", "reaper", "--bytes=1MiB"); err == nil || !strings.Contains(err.Error(), "moves no data") {
		t.Errorf("limit the bytes of the reaper: %v", err)
	}
	if _, err := run("pause"); err != nil {
		t.Errorf("pause all services: %v", err)
	}
	if v := nodetest.ReadMetric(t, n, `glimpse_service_failures_total{service="reaper"}`); v != 0 {
		t.Errorf("%v runs of the reaper failed", v)
	}
}

// Two nodes have all chunks. 1,000 bits flip in the disk cache of one of them. The images are removed
// from the store, so all data must come from the other node.
func TestAuditorRepairsDamagedChunksFromOtherNode(t *testing.T) {
	t.Parallel()
	draw := testkit.Rand(t)
	dsn, images, join := testenv.MariaDB(t), t.TempDir(), ""
	var nodes []*testenv.Node
	for _, zone := range []string{"a", "b"} {
		sets := testenv.MemberSettings(t, zone, dsn, join, images)
		join = sets[1][len("listen.gossip="):]
		nodes = append(nodes, testenv.Glimpse(t, append(sets, "node.zone="+zone, "cluster.rebalance_rate=0", "audit.rate=0")...))
	}
	nodetest.WaitForCluster(t, nodes...)
	n, a := nodes[0], nodetest.On(t, nodes[0].API)
	audited, read := filepath.Join(t.TempDir(), "audited"), filepath.Join(t.TempDir(), "read")
	nodetest.WriteRandom(t, audited, 60<<20)
	nodetest.WriteRandom(t, read, 20<<20)
	files := map[string]string{a.Create("audited", "raw"): audited, a.Create("read", "raw"): read}
	for id, file := range files {
		a.Upload(id, file)
	}
	for _, other := range nodes {
		for id, file := range files {
			nodetest.On(t, other.API).CheckDownload(id, file)
		}
		testkit.WaitUntil(t, "the disk has all", func() bool { return nodetest.ReadMetric(t, other, `glimpse_cache_bytes{tier="disk"}`) >= 80<<20 })
	}
	n.Stop()
	chunks := listChunkFiles(t, n)
	if len(chunks) != 20 {
		t.Fatalf("the node has %d chunks on disk", len(chunks))
	}
	for i := range 1000 {
		testkit.Must(t, faulttest.FlipBit(chunks[i%len(chunks)], draw.Int64N(4<<20), 1<<draw.IntN(8)))
	}
	for id := range files {
		testkit.Must(t, os.Remove(nodetest.StoredFile(t, images, id)))
	}
	n.Start()
	nodetest.WaitForCluster(t, nodes...)
	for id, file := range files {
		if file == read {
			a.CheckDownload(id, file)
		}
	}
	out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "verify"}, n.Args()...)...)
	if found, repaired := nodetest.ReadMetric(t, n, diskFailures), nodetest.ReadMetric(t, n, "glimpse_repaired_chunks_total"); found != 20 || repaired != 15 {
		t.Errorf("of 20 damaged chunks, %v were found and %v repaired:\n%s\n%s", found, repaired, out, n.Log())
	}
	if nodetest.ReadMetric(t, n, "glimpse_audited_bytes_total") < 60<<20 {
		t.Error("the metric does not count the audited bytes")
	}
	testkit.WaitUntil(t, "the disk has all again", func() bool { return nodetest.ReadMetric(t, n, `glimpse_cache_bytes{tier="disk"}`) >= 80<<20 })
	for id, file := range files {
		a.CheckDownload(id, file)
	}
	if found := nodetest.ReadMetric(t, n, diskFailures); found != 20 {
		t.Errorf("%v more chunks are damaged", found-20)
	}
}
