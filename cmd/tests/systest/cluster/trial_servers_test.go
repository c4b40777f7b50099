//go:build servers

package cluster

import (
	"net/http"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The trial has the settings of production. It also has the same table of nodes, as in the seconds after a dump.
func TestTrialStaysOutOfProduction(t *testing.T) {
	t.Parallel()
	for name, binary := range map[string]func(*testing.T) string{
		"this version": func(t *testing.T) string { return testenv.Binary(t) },
		"last release": func(t *testing.T) string { return testenv.BuildRelease(t, testenv.LastRelease(t)).Binary },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn, images := testenv.MariaDB(t), t.TempDir()
			production := testenv.NewGlimpse(t, testenv.MemberSettings(t, "production", dsn, "", images)...)
			production.SetBinary(binary(t))
			production.Start()
			join := nodetest.SettingOf(production, "listen.gossip")
			core := testenv.Glimpse(t, append(testenv.MemberSettings(t, "core", dsn, join, images), "trial=true")...)
			edge := testenv.Glimpse(t, append(testenv.MemberSettings(t, "edge", dsn, "", images),
				"trial=true", "cluster.edge=true", "node.zone=far")...)

			checkAlone := func() {
				if _, list := nodetest.On(t, production.API).Text("GET", "/glimpse/v1/nodes", ""); testenv.CheckCluster(production) != nil {
					t.Fatalf("production offers these nodes to its clients: %s", list)
				}
			}
			nodetest.WaitForCluster(t, production)
			testkit.WaitUntil(t, "production refuses the gossip and the link", func() bool {
				checkAlone()
				return nodetest.ReadMetric(t, production, `glimpse_peer_rejected_total{reason="wrong_label"}`) > 0 &&
					nodetest.ReadMetric(t, production, `glimpse_peer_rejected_total{reason="certificate"}`) > 0
			})
			nodetest.WaitForCluster(t, core, edge)
			checkAlone()
		})
	}
}

// A trial on the real database is upgraded and then ends, each time one node after the other.
func TestTrialIsUpgradedAndEndsWhileClientsUseIt(t *testing.T) {
	t.Parallel()
	dsn, images, file := testenv.MariaDB(t), t.TempDir(), filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 1<<20)
	var nodes []*testenv.Node
	for _, name := range []string{"n1", "n2"} {
		n := testenv.NewGlimpse(t, append(testenv.MemberSettings(t, name, dsn, "", images), "trial=true", "registry.max_staleness=5s")...)
		n.SetBinary(testenv.BuildRelease(t, testenv.LastRelease(t)).Binary)
		n.Start()
		nodes = append(nodes, n)
	}
	nodetest.WaitForCluster(t, nodes...)
	useBothNodes := func() {
		for i, n := range nodes {
			writer, reader := nodetest.On(t, n.API), nodetest.On(t, nodes[1-i].API)
			id := writer.Create("before", "raw")
			writer.Upload(id, file)
			reader.CheckDownload(id, file)
			if code, body := writer.Text("DELETE", "/v2/images/"+id, ""); code != http.StatusNoContent {
				t.Fatal(code, body)
			}
			if code, _ := reader.Text("GET", "/v2/images/"+id, ""); code != http.StatusNotFound {
				t.Errorf("the other node answers %d for a deleted image", code)
			}
		}
	}
	for _, trial := range []string{"trial=true", "trial=false"} {
		for _, n := range nodes {
			n.Stop()
			n.SetBinary(testenv.Binary(t))
			n.Start(trial)
			useBothNodes()
		}
		nodetest.WaitForCluster(t, nodes...)
		for _, n := range nodes {
			testkit.WaitUntil(t, "no node is missed", func() bool { return nodetest.ReadMetric(t, n, "glimpse_missed_nodes") == 0 })
		}
	}
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"db", "claim"}, nodes[0].Args()...)...)
	testkit.WaitUntil(t, "the data of the deleted images goes", func() bool {
		_, _ = nodetest.RunService(t, nodes[0], "reaper"), nodetest.RunService(t, nodes[0], "scrubber") // they refuse until the node has seen the claim
		left, err := filepath.Glob(filepath.Join(images, "*-*-*-*-*"))
		return err == nil && len(left) == 0
	})
}
