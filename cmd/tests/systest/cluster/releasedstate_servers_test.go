//go:build servers

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// Each version sends the compressed chunks that the other one has cached.
func TestCompressedChunksSurviveUpgradeAndWayBack(t *testing.T) {
	t.Parallel()
	last, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	config := filepath.Join(t.TempDir(), "glimpse.yaml")
	n := testenv.ReleasedGlimpse(t, testenv.Release{Config: config}, "stores.main.cache=on")
	disks := map[string][]byte{}
	download := func(id, coding string) (saved float64) {
		before := nodetest.ReadMetric(t, n, nodetest.SavedMetric)
		resp, got := nodetest.AskAsGlanceclient(t, "GET", n.URL("/v2/images/"+id+"/file"), "Accept-Encoding", coding)
		if resp.Header.Get("Content-Encoding") != coding || !bytes.Equal(got, disks[id]) {
			t.Fatalf("%s: %s with %d other bytes, %v", coding, resp.Status, len(got), resp.Header)
		}
		return nodetest.ReadMetric(t, n, nodetest.SavedMetric) - before
	}
	compress := func(id string) {
		for _, coding := range []string{"zstd", "gzip"} {
			testkit.WaitUntil(t, "each chunk is sent with "+coding, func() bool { return download(id, coding) > 0.9*float64(len(disks[id])) })
		}
	}
	testkit.Must(t, os.WriteFile(config, []byte("api: {compress_downloads: [zstd, gzip]}"), 0o600))
	for i, program := range []string{last, current, last, current} {
		n.SetBinary(program)
		n.Start()
		for id, disk := range disks {
			if _, got := nodetest.AskAsGlanceclient(t, "GET", n.URL("/v2/images/"+id+"/file"), "Accept-Encoding", "identity"); !bytes.Equal(got, disk) {
				t.Errorf("start %d: an image has %d other bytes", i, len(got))
			}
			compress(id)
		}
		if read := nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); read > 0 {
			t.Errorf("start %d: the node has read %.0f cached bytes from the store", i, read)
		}
		if again := nodetest.ReadMetric(t, n, "glimpse_compression_input_bytes_total"); again > 0 {
			t.Errorf("start %d: the node has compressed %.0f bytes again", i, again)
		}
		disk := bytes.Repeat(testkit.DataBytes(t, 1024+i), 8000)
		id, _ := nodetest.UploadBytes(t, nodetest.On(t, n.API), "disk", disk)
		disks[id] = disk
		restartRelease(t, n)
		nodetest.AskAsGlanceclient(t, "GET", n.URL("/v2/images/"+id+"/file"), "Accept-Encoding", "identity") // fills the cache
		compress(id)
		n.Stop()
	}
}

// Each version misses the nodes that the other one has missed, and does not miss a forgotten node again. Neither version
// takes the database for a copy, so deletions continue.
func TestKnownNodesSurviveUpgradeAndWayBack(t *testing.T) {
	t.Parallel()
	last, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	dsn, images, join := testenv.MariaDB(t), t.TempDir(), ""
	var nodes []*testenv.Node
	for _, name := range []string{"n1", "n2", "n3"} {
		sets := testenv.MemberSettings(t, name, dsn, join, images)
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, sets...)
		n.SetBinary(last)
		n.Start()
		nodes = append(nodes, n)
	}
	n1, n2, n3 := nodes[0], nodes[1], nodes[2]
	replace := func(n *testenv.Node, program string) {
		n.Stop()
		n.SetBinary(program)
		n.Start()
		testkit.WaitUntil(t, "the node deletes", func() bool { return nodetest.RunService(t, n, "reaper") == nil })
	}
	nodetest.WaitForStates(t, "n1 ready, n2 ready, n3 ready", nodes...)
	n2.Stop()
	n3.Stop()
	nodetest.WaitForStates(t, "n1 ready, n2 stopped, n3 stopped", n1)

	replace(n1, current)
	nodetest.WaitForStates(t, "n1 ready, n2 stopped, n3 stopped", n1)
	nodetest.RunOn(t, n1, current, "cluster forget n3")
	replace(n1, last)
	nodetest.WaitForStates(t, "n1 ready, n2 stopped", n1)

	n2.SetBinary(current)
	n2.Start() // its own list still has n3
	nodetest.WaitForStates(t, "n1 ready, n2 ready", n1, n2)
}

// Each version knows which networks have reached the node, and which have not. Otherwise an upgrade could fail a boot again.
func TestReachedNetworksSurviveUpgradeAndWayBack(t *testing.T) {
	t.Parallel()
	last, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	n := testenv.NewGlimpse(t, "log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.1.0.0/24}, "+
		"{network: 127.1.1.0/24}, {network: 127.1.2.0/24}, {network: 127.2.0.0/24}, {network: 127.2.1.0/24}]")
	countWithdrawn := func() int {
		_, metrics := nodetest.On(t, n.Ops).Text("GET", "/metrics", "")
		return strings.Count(metrics, "\nglimpse_direct_withdrawn{")
	}
	for i, program := range []string{last, current, last} {
		n.SetBinary(program)
		n.Start()
		if got := countWithdrawn(); got != i {
			t.Errorf("start %d: %d networks are withdrawn", i, got)
		}
		id, _ := nodetest.UploadBytes(t, nodetest.On(t, n.API), "disk", testkit.DataBytes(t, 1000))
		redirect := func(client string) string {
			code, location := nodetest.AskThroughProxy(t, "GET", n.URL("/v2/images/"+id+"/file"),
				"X-Forwarded-For", client)
			if code != 307 {
				t.Fatalf("start %d: %s gets %d", i, client, code)
			}
			return location
		}
		nodetest.AskThroughProxy(t, "GET", redirect(fmt.Sprintf("127.1.%d.9", i)))
		if i < 2 {
			redirect(fmt.Sprintf("127.2.%d.9", i)) // this client does not arrive
			testkit.WaitUntil(t, "the network is withdrawn", func() bool { return countWithdrawn() == i+1 })
		}
		n.Stop()
		saved, err := os.ReadFile(filepath.Join(n.Dir, "direct-downloads.json"))
		if err != nil || bytes.Count(saved, []byte(`"reached":true`)) != i+1 {
			t.Errorf("start %d: the node has saved %s, %v", i, saved, err)
		}
	}
}

// Each version lists the transfers and the events that the other one has recorded.
func TestHistorySurvivesUpgradeAndWayBack(t *testing.T) {
	t.Parallel()
	last, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	n := testenv.NewGlimpse(t)
	var ids []string
	type event struct{ Time, Kind, Text string }
	var earlier []event
	for i, program := range []string{last, current, last} {
		n.SetBinary(program)
		n.Start()
		for _, command := range []string{last, current} {
			out := nodetest.RunOn(t, n, command, "transfers --json --kind upload --outcome complete")
			for _, id := range ids {
				if !strings.Contains(out, id) {
					t.Errorf("start %d: the upload of %s is missing in %s", i, id, out)
				}
			}
			var found struct{ Events []event }
			testkit.WaitUntil(t, "each start is an event", func() bool {
				testkit.Must(t,
					json.Unmarshal([]byte(nodetest.RunOn(t, n, command, "transfers --json --since 24h")), &found))
				return len(found.Events) > i
			})
			if slices.ContainsFunc(earlier, func(e event) bool { return !slices.Contains(found.Events, e) }) {
				t.Errorf("start %d: the events %v lack one of %v", i, found.Events, earlier)
			}
			earlier = found.Events
		}
		id, _ := nodetest.UploadBytes(t, nodetest.On(t, n.API), "disk", testkit.DataBytes(t, 1000))
		ids = append(ids, id)
		n.Stop()
	}
	n.SetBinary(current)
	n.Start()
	if out := nodetest.RunOn(t, n, current, "transfers --kind change"); !strings.Contains(out, ids[1]) {
		t.Errorf("the creation of %s is missing in %s", ids[1], out)
	}
}

// A cut-off site starts with the records that the other version has saved.
func TestSavedRecordsSurviveUpgradeAndWayBack(t *testing.T) {
	t.Parallel()
	last, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	for name, programs := range map[string][2]string{"upgrade": {last, current}, "way back": {current, last}} {
		t.Run(name, func(t *testing.T) {
			link, dsn := faulttest.ProxyURL(t, testenv.MariaDB(t))
			n := testenv.NewGlimpse(t, append(testenv.MemberSettings(t, "n1", dsn, "", t.TempDir()),
				"node.zone=east", "stores.main.zone=east", "registry.outage_grace=1h")...)
			n.SetBinary(programs[0])
			n.Start()
			data := testkit.DataBytes(t, 1000)
			id, _ := nodetest.UploadBytes(t, nodetest.On(t, n.API), "disk", data)
			testkit.WaitUntil(t, "the node has saved its state, the record and the manifest", func() bool {
				files, _ := filepath.Glob(filepath.Join(n.Dir, "saved-records", "[sim]*"))
				return len(files) == 3
			})
			link.SetCut(true)
			n.Stop()
			n.SetBinary(programs[1])
			n.Start()
			if code, got := nodetest.On(t, n.API).Text("GET", "/v2/images/"+id+"/file", ""); got != string(data) {
				t.Errorf("the download gets %d: %.200q", code, got)
			}
		})
	}
}
