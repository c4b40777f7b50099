//go:build servers

package systest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// waitForServices waits until a member of a cluster with api.delayed_delete runs its services, and
// returns their names. They start shortly after the node is ready.
func waitForServices(t *testing.T, n *testenv.Node) (names []string) {
	t.Helper()
	names = strings.Fields(testenv.Run(t, nil, testenv.Binary(t), "__complete", "--", "service", "run", ""))
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "-events") }) // they need a receiver
	testkit.WaitUntil(t, "all services run", func() bool {
		_, body := on(t, n.Ops).text("GET", "/services", "")
		return !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(body, fmt.Sprintf(`"name":%q`, name)) })
	})
	return names
}

// The database does not answer for a while. Downloads of cached images continue. Each service
// reports the error once, and does its work afterwards.
func TestServicesContinueAfterDatabaseOutage(t *testing.T) {
	t.Parallel()
	w, url := proxyURL(t, testenv.MariaDB(t))
	images := t.TempDir()
	n := testenv.Glimpse(t, append(testenv.MemberSettings(t, "n1", url, "", images),
		"stores.main.cache=on", "api.delayed_delete=true", "api.scrub_time=0s", "registry.outage_grace=10m")...)
	a, file := on(t, n.API), filepath.Join(t.TempDir(), "in")
	random(t, file, 9<<20)
	id, deleted := a.create("used", "raw"), a.create("deleted", "raw")
	a.upload(id, file)
	a.upload(deleted, file)
	a.checkDownload(id, file)
	services := waitForServices(t, n)
	for _, name := range services {
		if err := runService(t, n, name); err != nil {
			t.Errorf("%s before the outage: %v", name, err)
		}
	}
	if code, body := a.text("DELETE", "/v2/images/"+deleted, ""); code != 204 {
		t.Fatal(code, body)
	}

	w.setCut(true)
	failed := map[string]int{}
	for end, rounds := time.Now().Add(time.Duration(repetitions(2, 300))*time.Second), 0; rounds < 3 || time.Now().Before(end); rounds++ {
		a.checkDownload(id, file)
		for _, name := range services {
			if err := runService(t, n, name); err != nil {
				failed[name]++
			}
		}
		pause(t.Context(), 300*time.Millisecond)
	}
	if len(failed) < 5 {
		t.Errorf("only these services need the database: %v", failed)
	}
	for name, runs := range failed {
		if lines := testkit.WaitForLines(t, n.Log, `msg="a run failed"`, "service="+name+" "); lines != 1 {
			t.Errorf("the log has %d lines about %d failed runs of %s", lines, runs, name)
		}
	}

	w.setCut(false)
	testkit.WaitUntil(t, "the database answers again", func() bool { return isFullyReady(t, n) })
	for _, name := range services {
		if err := runService(t, n, name); err != nil {
			t.Errorf("%s after the outage: %v", name, err)
		}
		if failed[name] > 0 && testkit.WaitForLines(t, n.Log, `msg="works again"`, "service="+name+" ") != 1 {
			t.Errorf("the log does not say that %s works again", name)
		}
	}
	if files := countFiles(t, images); files != 1 {
		t.Errorf("%d files are left of one image", files)
	}
	a.checkDownload(id, file)
	if t.Failed() {
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, "service=") {
				t.Log(line)
			}
		}
	}
}
