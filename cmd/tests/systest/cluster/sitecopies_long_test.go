//go:build long

package cluster

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// taskStates returns the status of each task of an image.
func taskStates(a nodetest.API, id string) (states []string) {
	a.T.Helper()
	var list struct{ Tasks []struct{ Status string } }
	testkit.Must(a.T, json.Unmarshal([]byte(a.Expect(200, "GET", "/v2/images/"+id+"/tasks", "")), &list))
	for _, task := range list.Tasks {
		states = append(states, task.Status)
	}
	return states
}

// Each node has its own server of a Galera cluster. Two nodes compete for the jobs of east, and a rule wants the same copies.
func TestRequestsAndRulesShareCopiesOnGalera(t *testing.T) {
	dsns, east := testenv.Galera(t).Database(t), t.TempDir()
	eastStore := nodetest.ZonedFolder("east", east, `{name: "golden-*"}`)
	nodes := []*testenv.Node{
		nodetest.StartAtSite(t, "n1", dsns[0], "centre", nodetest.ZonedFolder("centre", t.TempDir(), "")),
		nodetest.StartAtSite(t, "n2", dsns[1], "east", eastStore),
		nodetest.StartAtSite(t, "n3", dsns[2], "east", eastStore),
		nodetest.StartAtSite(t, "n4", dsns[2], "west", nodetest.ZonedFolder("west", t.TempDir(), "")),
	}
	nodetest.WaitForSites(t, nodes...)
	a, file := nodetest.On(t, nodes[0].API), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 1<<20)
	var ids []string
	for i := range nodetest.Repetitions(6, 60) {
		id := a.Create([]string{"golden-1", "plain"}[i%2], "raw")
		a.Upload(id, file)
		ids = append(ids, id)
		var requests sync.WaitGroup
		for _, n := range nodes {
			for _, store := range []string{"east", "west"} {
				requests.Go(func() {
					request := fmt.Sprintf(`{"method": {"name": "copy-image"}, "stores": [%q]}`, store)
					code, body := nodetest.On(t, n.API).Text("POST", "/v2/images/"+id+"/import", request, "Content-Type", "application/json")
					if code != 202 && !strings.Contains(body, "already present") {
						t.Errorf("copy to %s: %d %s", store, code, body)
					}
				})
			}
		}
		requests.Wait()
	}
	for _, id := range ids {
		testkit.WaitUntil(t, "the tasks of "+id+" have ended", func() bool { return a.Show(id)["os_glance_import_task"] == nil })
		m, states := a.Show(id), taskStates(a, id)
		stores := slices.Sorted(strings.SplitSeq(fmt.Sprint(m["stores"]), ","))
		if !slices.Equal(stores, []string{"centre", "east", "west"}) || !slices.Equal(slices.Compact(states), []string{"success"}) ||
			m["os_glance_importing_to_stores"] != "" || m["os_glance_failed_import"] != "" {
			t.Errorf("the tasks are %s, and the image is %v", a.Expect(200, "GET", "/v2/images/"+id+"/tasks", ""), m)
		}
	}
	if got := nodetest.FilesIn(east)(t); len(got) != len(ids) {
		t.Errorf("east has the files %v for %d images", got, len(ids))
	}
}
