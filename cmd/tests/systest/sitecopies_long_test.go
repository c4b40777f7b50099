//go:build long

package systest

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
)

// taskStates returns the status of each task of an image.
func (a api) taskStates(id string) (states []string) {
	a.t.Helper()
	var list struct{ Tasks []struct{ Status string } }
	testkit.Must(a.t, json.Unmarshal([]byte(a.expect(200, "GET", "/v2/images/"+id+"/tasks", "")), &list))
	for _, task := range list.Tasks {
		states = append(states, task.Status)
	}
	return states
}

// Each node has its own server of a Galera cluster. Two nodes compete for the jobs of east, and a rule wants the same copies.
func TestRequestsAndRulesShareCopiesOnGalera(t *testing.T) {
	dsns, east := testenv.Galera(t).Database(t), t.TempDir()
	eastStore := zonedFolder("east", east, `{name: "golden-*"}`)
	nodes := []*testenv.Node{
		startAtSite(t, "n1", dsns[0], "centre", zonedFolder("centre", t.TempDir(), "")),
		startAtSite(t, "n2", dsns[1], "east", eastStore),
		startAtSite(t, "n3", dsns[2], "east", eastStore),
		startAtSite(t, "n4", dsns[2], "west", zonedFolder("west", t.TempDir(), "")),
	}
	waitForSites(t, nodes...)
	a, file := on(t, nodes[0].API), filepath.Join(t.TempDir(), "disk")
	random(t, file, 1<<20)
	var ids []string
	for i := range repetitions(6, 60) {
		id := a.create([]string{"golden-1", "plain"}[i%2], "raw")
		a.upload(id, file)
		ids = append(ids, id)
		var requests sync.WaitGroup
		for _, n := range nodes {
			for _, store := range []string{"east", "west"} {
				requests.Go(func() {
					request := fmt.Sprintf(`{"method": {"name": "copy-image"}, "stores": [%q]}`, store)
					code, body := on(t, n.API).text("POST", "/v2/images/"+id+"/import", request, "Content-Type", "application/json")
					if code != 202 && !strings.Contains(body, "already present") {
						t.Errorf("copy to %s: %d %s", store, code, body)
					}
				})
			}
		}
		requests.Wait()
	}
	for _, id := range ids {
		testkit.WaitUntil(t, "the tasks of "+id+" have ended", func() bool { return a.show(id)["os_glance_import_task"] == nil })
		m, states := a.show(id), a.taskStates(id)
		stores := slices.Sorted(strings.SplitSeq(fmt.Sprint(m["stores"]), ","))
		if !slices.Equal(stores, []string{"centre", "east", "west"}) || !slices.Equal(slices.Compact(states), []string{"success"}) ||
			m["os_glance_importing_to_stores"] != "" || m["os_glance_failed_import"] != "" {
			t.Errorf("the tasks are %s, and the image is %v", a.expect(200, "GET", "/v2/images/"+id+"/tasks", ""), m)
		}
	}
	if got := files(east)(t); len(got) != len(ids) {
		t.Errorf("east has the files %v for %d images", got, len(ids))
	}
}
