package systest

import (
	"encoding/json"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// clusterView is the cluster as one node sees it.
type clusterView struct {
	Self  string
	Nodes []struct {
		ID, Name, State, Zone string
		Vitals                *struct {
			Given    int64 `json:"given_bytes"`
			Taken    int64 `json:"taken_bytes"`
			Disk     int64 `json:"disk_bytes"`
			Handover string
		}
	}
}

func readClusterView(t *testing.T, n *testenv.Node) (s clusterView) {
	t.Helper()
	_, text := on(t, n.Ops).text("GET", "/cluster", "")
	testkit.Must(t, json.Unmarshal([]byte(text), &s))
	return s
}
