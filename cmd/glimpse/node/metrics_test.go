package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"glimpse/bench/testkit"
)

// Dashboards depend on these names.
func TestMetricNamesAreStable(t *testing.T) {
	m := newMetrics(prometheus.NewRegistry())
	m.observeQuery("get", 1)
	m.registerCluster(nil)
	m.observeStore("main").Opened()
	m.http.WithLabelValues("r", "200").Observe(1)
	families, err := m.reg.Gather()
	testkit.Must(t, err)
	var names []string
	for _, f := range families {
		names = append(names, f.GetName())
	}
	all := strings.Join(names, " ")
	for _, want := range []string{
		"glimpse_origin_read_bytes_total", "glimpse_origin_reads_total", "glimpse_peer_read_bytes_total", "glimpse_registry_query_seconds",
		"glimpse_http_request_seconds", "glimpse_members",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("%s is missing", want)
		}
	}
	var described []string
	for _, d := range []*prometheus.Desc{descSent, descCache, descEvicted, descFailures} {
		described = append(described, d.String())
	}
	for _, want := range []string{"glimpse_sent_bytes_total", "glimpse_cache_bytes", "glimpse_cache_evicted_bytes_total", "glimpse_chunk_verify_failures_total"} {
		if !strings.Contains(strings.Join(described, " "), want) {
			t.Errorf("%s is missing", want)
		}
	}
}

// Prometheus sees no increase in the first value of a series.
func TestCountersExistBeforeTheirFirstEvent(t *testing.T) {
	n := startNode(t, discardLog())
	const downloads = `glimpse_http_requests_total{result="%s",route="GET /v2/images/{id}/file"} %d`
	expect := func(lines ...string) {
		t.Helper()
		_, text := n.get("ops/metrics")
		for _, line := range lines {
			if !strings.Contains(text, line+"\n") {
				t.Errorf("%s is missing", line)
			}
		}
	}
	expect(fmt.Sprintf(downloads, "failed", 0), "glimpse_first_byte_seconds_count 0",
		`glimpse_import_seconds_count{method="web-download",result="failure"} 0`,
		`glimpse_over_quota_total{limit="user_storage_quota"} 0`, "glimpse_cache_refetched_bytes_total 0")
	n.user().expect(200, "GET", n.user().upload("", "data")+"/file", "")
	n.user().expect(404, "GET", "/v2/images/unknown/file", "")
	apiObserver{metrics: n.metrics}.Answered("GET /v2/images/{id}/file", true)
	expect(fmt.Sprintf(downloads, "failed", 1), fmt.Sprintf(downloads, "answered", 2))
	expect("glimpse_first_byte_seconds_count 1")
}
