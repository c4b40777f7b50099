//go:build servers

package cluster

import (
	"fmt"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// bench/sim tests the policy. This test shows that uploads and their owners tell the policy what an image is.
func TestOnlySnapshotsEvictNothingFromFullCaches(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 2, "stores.main.cache=on", "cache.disk.size=8MiB")
	evicted := func() float64 {
		const name = `glimpse_cache_evicted_bytes_total{tier="disk"}`
		return nodetest.ReadMetric(t, nodes[0], name) + nodetest.ReadMetric(t, nodes[1], name)
	}
	upload := func(n *testenv.Node, kind string) {
		id, api := testkit.ID(t), nodetest.On(t, n.API)
		record := fmt.Sprintf(`{"id": %q, "image_type": %q, "disk_format": "raw", "container_format": "bare"}`, id, kind)
		api.Text("POST", "/v2/images", record, "Content-Type", "application/json")
		data := string(testkit.DataBytes(t, 2<<20))
		code, body := api.Text("PUT", "/v2/images/"+id+"/file", data, "Content-Type", "application/octet-stream")
		if code != 204 {
			t.Fatal(code, body)
		}
	}
	testkit.WaitUntil(t, "that the other node refuses snapshots", func() bool {
		upload(nodes[0], "snapshot")
		upload(nodes[0], "backup")
		return evicted() > 0 || nodetest.ReadMetric(t, nodes[1], "glimpse_cache_not_kept_bytes_total") > 0
	})
	if evicted() > 0 {
		t.Error("snapshots have evicted data")
	}
	upload(nodes[0], "image")
	testkit.WaitUntil(t, "space for the image", func() bool { return evicted() > 0 })
}
