//go:build servers

package faults

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// The database does not answer for a while. Downloads of cached images continue. Each service
// reports the error once, and does its work afterwards.
func TestServicesContinueAfterDatabaseOutage(t *testing.T) {
	t.Parallel()
	w, url := faulttest.ProxyURL(t, testenv.MariaDB(t))
	images := t.TempDir()
	n := testenv.Glimpse(t, append(testenv.MemberSettings(t, "n1", url, "", images),
		"stores.main.cache=on", "api.delayed_delete=true", "api.scrub_time=0s", "registry.outage_grace=10m")...)
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 9<<20)
	id, deleted := a.Create("used", "raw"), a.Create("deleted", "raw")
	a.Upload(id, file)
	a.Upload(deleted, file)
	a.CheckDownload(id, file)
	services := nodetest.WaitForServices(t, n)
	for _, name := range services {
		if err := nodetest.RunService(t, n, name); err != nil {
			t.Errorf("%s before the outage: %v", name, err)
		}
	}
	if code, body := a.Text("DELETE", "/v2/images/"+deleted, ""); code != 204 {
		t.Fatal(code, body)
	}

	w.SetCut(true)
	failed := map[string]int{}
	for end, rounds := time.Now().Add(time.Duration(nodetest.Repetitions(2, 300))*time.Second), 0; rounds < 3 || time.Now().Before(end); rounds++ {
		a.CheckDownload(id, file)
		for _, name := range services {
			if err := nodetest.RunService(t, n, name); err != nil {
				failed[name]++
			}
		}
		nodetest.Pause(t.Context(), 300*time.Millisecond)
	}
	if len(failed) < 5 {
		t.Errorf("only these services need the database: %v", failed)
	}
	for name, runs := range failed {
		if lines := testkit.WaitForLines(t, n.Log, `msg="a run failed"`, "service="+name+" "); lines != 1 {
			t.Errorf("the log has %d lines about %d failed runs of %s", lines, runs, name)
		}
	}

	w.SetCut(false)
	testkit.WaitUntil(t, "the database answers again", func() bool { return nodetest.IsFullyReady(t, n) })
	for _, name := range services {
		if err := nodetest.RunService(t, n, name); err != nil {
			t.Errorf("%s after the outage: %v", name, err)
		}
		if failed[name] > 0 && testkit.WaitForLines(t, n.Log, `msg="works again"`, "service="+name+" ") != 1 {
			t.Errorf("the log does not say that %s works again", name)
		}
	}
	if files := nodetest.CountFiles(t, images); files != 1 {
		t.Errorf("%d files are left of one image", files)
	}
	a.CheckDownload(id, file)
	if t.Failed() {
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, "service=") {
				t.Log(line)
			}
		}
	}
}
