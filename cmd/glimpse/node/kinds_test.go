package node

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	metricName = regexp.MustCompile(`(?m)^# TYPE (\S+)`)
	// needsStoreOrRun matches metrics that a node has after it has got or used a store, or after the first run of a service.
	needsStoreOrRun = regexp.MustCompile(`^glimpse_(store_.*|origin_reads_total|origin_read_bytes_total|service_.*)$`)
)

// Dashboards show both kinds of node.
func TestBothKindsOfNodeHaveTheSameMetrics(t *testing.T) {
	glance := httptest.NewServer(http.NotFoundHandler())
	defer glance.Close()
	names := func(sets ...string) (all []string) {
		n := startNode(t, discardLog(), sets...)
		_, text := n.get("ops/metrics")
		for _, m := range metricName.FindAllStringSubmatch(text, -1) {
			all = append(all, m[1])
		}
		return all
	}
	cache := names("registry.url=" + glance.URL)
	for _, name := range names() {
		if !slices.Contains(cache, name) && !needsStoreOrRun.MatchString(name) {
			t.Errorf("a node in front of a Glance lacks %s", name)
		}
	}
}

// Scripts and alerts name the services of all nodes.
func TestNodeInFrontOfGlanceRunsAllServices(t *testing.T) {
	glance := httptest.NewServer(http.NotFoundHandler())
	defer glance.Close()
	n := startNode(t, discardLog(), "registry.url="+glance.URL)
	n.get("ops/livez") // the first answer comes when all services have been registered
	for _, name := range []string{"auditor", "hash-queue", "import-queue", "purger", "reaper", "scrubber", "store-auditor", "sweeper", "updater"} {
		if err := n.runner.RunNow(t.Context(), name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, text := n.get("ops/metrics")
	if !strings.Contains(text, `glimpse_service_last_run_timestamp_seconds{service="reaper"}`) {
		t.Error("the metrics of the reaper are missing")
	}
}
