package status

import (
	"slices"
	"testing"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

func members(names ...string) (all []Member) {
	for _, n := range names {
		all = append(all, Member{ID: n, Name: n, State: "ready"})
	}
	return all
}

func TestClusterReportAddsUpNodes(t *testing.T) {
	r := merge("c", "a", members("a", "b"), map[string]NodeReport{
		"a": {
			Details: Details{Ready: true, Traffic: Traffic{Clients: 600, Stores: 50}}, History: History{Step: 5, Clients: []int64{1, 2, 3}, Stores: []int64{0, 0, 1}, Peers: []int64{0, 0, 0}},
			Transfers: []Transfer{{Image: "i", Kind: Download, Count: 2, Done: 10, Size: 100, Age: 5}, {Image: "i", Kind: Upload, Count: 1, Size: 7}},
			Services:  []Service{{Name: "reaper", State: "waiting", LastRun: 9, Seen: 1}, {Name: "purger", OncePerCluster: true, LastRun: -1}},
			Failed:    []FailedNode{{ID: "b", Age: 3}, {ID: "x", Name: "x", State: Failed, Age: 3}},
		},
		"b": {
			Details: Details{Ready: true, Traffic: Traffic{Clients: 400, Stores: 50}}, History: History{Step: 5, Clients: []int64{10}, Stores: []int64{1}, Peers: []int64{4}},
			Transfers: []Transfer{{Image: "i", Kind: Download, Count: 1, Done: 20, Size: 50, Age: 9}},
			Services:  []Service{{Name: "reaper", State: "paused", LastRun: 4, Seen: 2, Error: "no"}, {Name: "purger", OncePerCluster: true, LastRun: 60, Seen: 8}},
			Failed:    []FailedNode{{ID: "forgotten", Age: 4}},
			Problems:  []diagnosis.Problem{{Kind: diagnosis.ServiceFails, Cause: "the service reaper has failed: no"}},
		},
	})
	if r.Total != (Savings{1000, 100, 0.9}) || r.Recent.Clients != 16 || r.Recent.Stores != 2 {
		t.Errorf("savings: %+v %+v", r.Total, r.Recent)
	}
	if !slices.Equal(r.History.Clients, []int64{1, 2, 13}) || !slices.Equal(r.History.Peers, []int64{0, 0, 4}) {
		t.Errorf("history: %+v", r.History)
	}
	if d := r.Transfers[0]; len(r.Transfers) != 2 || d.Count != 3 || d.Done != 30 || d.Size != 150 || d.Age != 9 || !slices.Equal(d.Nodes, []string{"a", "b"}) {
		t.Errorf("transfers: %+v", r.Transfers)
	}
	if p, s := r.Services[0], r.Services[1]; p.Seen != 8 || p.LastRun != 60 || s.Seen != 3 || s.LastRun != 4 || s.State != "paused" || !slices.Equal(s.FailsOn, []string{"b"}) {
		t.Errorf("services: %+v", r.Services)
	}
	if n := r.Nodes; len(n) != 3 || n[0].ID != "x" || n[0].State != Failed || n[0].FailedAge != 3 || r.Works || r.Summary != "1 of 3 nodes does not work" {
		t.Errorf("%s: %+v", r.Summary, n)
	}
	if len(r.Problems) != 2 || !r.Problems[0].Severe || r.Problems[1].Text != "the service reaper has failed: no" {
		t.Errorf("problems: %+v", r.Problems)
	}
}

// A problem that several nodes have is listed once. A node that drains is no problem.
func TestEqualProblemsAreListedOnce(t *testing.T) {
	all := members("a", "b", "c")
	all[2].State = "draining"
	full := NodeReport{Ready: true, Problems: diagnosis.State{DiskFull: true}.Problems()}
	r := merge("", "a", all, map[string]NodeReport{"a": full, "b": full, "c": reportWith(false, diagnosis.OutOfService)})
	if len(r.Problems) != 1 || !slices.Equal(r.Problems[0].Nodes, []string{"a", "b"}) || !r.Works {
		t.Errorf("%+v", r)
	}
}

// The stores may send more than the clients receive, for example if clients read small ranges.
func TestSavingsAreNeverNegative(t *testing.T) {
	if s := newSavings(10, 20); s.Ratio != 0 {
		t.Errorf("%+v", s)
	}
	if s := newSavings(0, 0); s.Ratio != 0 {
		t.Errorf("%+v", s)
	}
}

func TestHistoryKeepsLastSteps(t *testing.T) {
	var r recorder
	r.start(Traffic{Clients: 100})
	for i := range int64(historyLength + 5) {
		r.record(Traffic{Clients: 100 + 10*(i+1)})
	}
	h := r.snapshot()
	if len(r.history.Clients) != historyLength || len(h.Clients) != historyLength || len(h.Stores) != historyLength || h.Clients[0] != 10 || h.Clients[historyLength-1] != 10 {
		t.Errorf("%+v", h)
	}
	h.Clients[0] = 99
	if r.snapshot().Clients[0] != 10 {
		t.Error("a snapshot shares memory with the recorder")
	}
}

func TestStoreHasWorstStateAndLeastSpaceOfAllNodes(t *testing.T) {
	report := func(free int64, kinds ...diagnosis.Kind) NodeReport {
		r := NodeReport{Ready: true, Stores: []Store{{ID: "main", Free: &free, Total: &free}, {ID: "web"}}}
		for _, kind := range kinds {
			r.Problems = append(r.Problems, diagnosis.Problem{Kind: kind, Subject: "main"})
		}
		return r
	}
	members := []Member{{ID: "a", Name: "a"}, {ID: "b", Name: "b"}, {ID: "c", Name: "c"}}
	r := merge("test", "a", members, map[string]NodeReport{"a": report(9, diagnosis.StoreNearlyFull), "b": report(5, diagnosis.StoreFull), "c": report(7)})
	if s := r.Stores; len(s) != 2 || s[0].State != "full" || *s[0].Free != 5 || len(s[0].Nodes) != 1 || s[0].Nodes[0] != "b" || s[1].State != storeWorks {
		t.Errorf("the stores are %+v", s)
	}
}

func TestWaitingImportsAreCountedOnce(t *testing.T) {
	s := Service{Name: "import-queue", Seen: 6, Left: 6}
	if s.add(Service{Name: s.Name, Seen: 6, Done: 1, Left: 5}); s.Seen != 7 || s.Left != 6 {
		t.Errorf("%+v", s)
	}
}
