//go:build long

package node

import (
	"encoding/json"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// emptyPanels show nothing while everything works, or without the part of the configuration that they are
// about.
var emptyPanels = []string{
	"Failed requests", "Failed requests between nodes", "Share of direct downloads", "Why downloads were not direct",
	"Nodes that get no direct downloads", "Share of compressed downloads", "Why downloads were not compressed",
	"Problems",
}

// A real Prometheus evaluates all expressions of the dashboard and of the alerts with the metrics of a
// cluster in use.
func TestDashboardShowsClusterInUse(t *testing.T) {
	t.Parallel()
	const folder = "../../../packages/monitoring/"
	nodes := testenv.Cluster(t, 2)
	rules, err := filepath.Abs(folder + "glimpse-alerts.yaml")
	testkit.Must(t, err)
	p := nodetest.On(t, testenv.Prometheus(t, []string{rules}, nodes...))

	b, err := os.ReadFile(folder + "glimpse-dashboard.json")
	testkit.Must(t, err)
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	testkit.Must(t, json.Unmarshal(b, &dashboard))
	variables := strings.NewReplacer("$job", ".+", "$instance", ".+", "$__rate_interval", "10s", "$__range", "1m")
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 1<<20)
	empty := ""
	testkit.WaitUntil(t, "all panels have data", func() bool {
		for _, n := range nodes { // the rates need traffic during the whole test
			a := nodetest.On(t, n.API)
			id := a.Create("in use", "raw")
			a.Upload(id, file)
			a.CheckDownload(id, file)
		}
		empty = ""
		for _, panel := range dashboard.Panels {
			found := len(panel.Targets) == 0 || slices.Contains(emptyPanels, panel.Title)
			for _, q := range panel.Targets {
				var answer struct {
					Data struct{ Result []any }
				}
				code, text := p.Text("GET", "/api/v1/query?query="+url.QueryEscape(variables.Replace(q.Expr)), "")
				testkit.Must(t, json.Unmarshal([]byte(text), &answer))
				if code != 200 {
					t.Fatalf("%s: %s", panel.Title, text)
				}
				found = found || len(answer.Data.Result) > 0
			}
			if !found {
				empty += panel.Title + "\n"
			}
		}
		return empty == ""
	})

	// No alert fires, and each has been evaluated without an error.
	testkit.WaitUntil(t, "the alerts are evaluated", func() bool {
		_, text := p.Text("GET", "/api/v1/rules", "")
		return strings.Count(text, `"health":"ok"`) == strings.Count(text, `"health":`) && strings.Count(text, `"type":"alerting"`) > 10
	})
	if _, text := p.Text("GET", "/api/v1/alerts", ""); strings.Contains(text, `"state":"firing"`) {
		t.Errorf("alerts: %s", text)
	}
}
