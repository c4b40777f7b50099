//go:build servers

package faults

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// During an outage of the database, the node serves images in use and reports the outage. It
// answers 503 for unknown images, and acknowledges no change that is not stored.
func TestDatabaseOutage(t *testing.T) {
	t.Parallel()
	w, url := faulttest.ProxyURL(t, testenv.MariaDB(t))
	n := testenv.Glimpse(t, "registry.url="+url, "stores.main.cache=on")
	a := nodetest.On(t, n.API)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 20<<20)
	known, never := a.Create("known", "raw"), a.Create("never asked for", "raw")
	a.Upload(known, file)
	a.CheckDownload(known, file)

	w.SetCut(true)
	resp := a.Do("GET", "/v2/images/"+known, nil)
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 200 {
		t.Errorf("a record in use: %s %v", resp.Status, err)
	}
	testkit.WaitUntil(t, "the response has a Warning header", func() bool {
		resp := a.Do("GET", "/v2/images/"+known, nil)
		defer resp.Body.Close()
		return resp.StatusCode == 200 && strings.HasPrefix(resp.Header.Get("Warning"), "110 ")
	})
	a.CheckDownload(known, file)
	for what, c := range map[string][3]string{
		"a list":              {"GET", "/v2/images", ""},
		"a record not in use": {"GET", "/v2/images/" + never, ""},
		"a new image":         {"POST", "/v2/images", `{}`},
		"a tag":               {"PUT", "/v2/images/" + known + "/tags/x", ""},
	} {
		if code, body := a.Text(c[0], c[1], c[2], "Content-Type", "application/json"); code != 503 || strings.Contains(body, "127.0.0.1") {
			t.Errorf("%s: %d %s", what, code, body)
		}
	}
	// A load balancer must not remove a node that still serves images in use.
	reportsOutage := func() bool {
		code, body := nodetest.On(t, n.Ops).Text("GET", "/readyz", "")
		if code != 200 {
			t.Fatalf("a balancer removes a node that serves images: %d %s", code, body)
		}
		return strings.Contains(body, "the database has not answered since")
	}
	testkit.WaitUntil(t, "the node notices the cut", reportsOutage)
	if w.TakeFaultCount() == 0 {
		t.Error("nothing was cut")
	}
	if n := testkit.WaitForLines(t, n.Log, "serving image records that may be out of date"); n != 1 {
		t.Errorf("the log has %d lines about old records", n)
	}

	w.SetCut(false)
	testkit.WaitUntil(t, "the database answers again", func() bool { return nodetest.IsFullyReady(t, n) })
	if code, body := a.Text("PUT", "/v2/images/"+known+"/tags/x", ""); code != 204 {
		t.Errorf("a tag: %d %s", code, body)
	}
	if tags := a.Show(known)["tags"].([]any); len(tags) != 1 {
		t.Errorf("tags %v", tags)
	}
	a.CheckDownload(known, file)

	// A hanging server still accepts connections.
	w.Hang()
	testkit.WaitUntil(t, "the node notices that the database hangs", reportsOutage)
	a.CheckDownload(known, file)
	w.SetCut(false)
	testkit.WaitUntil(t, "the database answers again", func() bool { return nodetest.IsFullyReady(t, n) })
}
