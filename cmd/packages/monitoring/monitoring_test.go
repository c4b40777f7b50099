package main

import (
	"bytes"
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

func TestGeneratedFilesAreCurrent(t *testing.T) {
	files, err := generate()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s differs from its source (%v): run go generate ./cmd/packages/monitoring", name, err)
		}
	}
}

func TestRenamedMetricsAndLabelsAreDetected(t *testing.T) {
	known, err := readInventory(nodeSource)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ expr, template string }{
		{`glimpse_cache_bytes_total`, ""},
		{`sum(rate(glimpse_cache_byte{tier="disk"}[5m]))`, ""},
		{`glimpse_cache_bytes{store="main"}`, ""},
		{`sum by (store) (glimpse_cache_bytes)`, ""},
		{`sum by (tier) (glimpse_cache_bytes) / sum by (tier) (glimpse_members)`, ""},
		{`glimpse_import_seconds`, ""},
		{`1 + 1`, ""},
		{`max by (job) (glimpse_store_unavailable)`, "{{ $labels.store }}"},
		{`max by (job) (glimpse_store_unavailable)`, "{{store}}"},
	} {
		if known.check(c.expr, c.template) == nil {
			t.Errorf("accepted: %s, %s", c.expr, c.template)
		}
	}
	if err := known.check(`histogram_quantile(0.9, sum by (le, method) (rate(glimpse_import_seconds_bucket{result=~"a|b"}[5m]))) > 1e6`, "{{method}} {{ $value }}"); err != nil {
		t.Error(err)
	}
}

// The annotation runbook_url of an alert leads to its entry.
func TestRunbookHasOneEntryForEachAlert(t *testing.T) {
	page, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	var want, got []string
	for _, a := range alerts {
		want = append(want, a.name)
	}
	for _, m := range regexp.MustCompile(`(?m)^## (.*)$`).FindAllSubmatch(page, -1) {
		got = append(got, string(m[1]))
	}
	if !slices.Equal(got, want) {
		t.Errorf("docs/runbook.md has the entries\n%q\nand the alerts are\n%q", got, want)
	}
}

func TestVariablesOfTheDashboardSelectAllMetrics(t *testing.T) {
	got := withMatchers(`sum(rate(glimpse_a{b="{c}"}[5m])) / sum by (d) (up) > 0`, `x="y"`)
	if want := `sum(rate(glimpse_a{x="y", b="{c}"}[5m])) / sum by (d) (up{x="y"}) > 0`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// measuredKinds have alerts that use another series than glimpse_problems, because its labels say more.
var measuredKinds = map[diagnosis.Kind]string{
	diagnosis.RegistryUnavailable: "glimpse_registry_unavailable",
	diagnosis.KeystoneUnavailable: "glimpse_keystone_unavailable",
	diagnosis.StoreFull:           "glimpse_store_refuses_writes",
	diagnosis.StoreReadOnly:       "glimpse_store_refuses_writes",
	diagnosis.StoreNearlyFull:     "glimpse_store_free_bytes",
	diagnosis.ImagesDamaged:       "glimpse_damaged_locations",
	diagnosis.CertificateExpires:  "glimpse_certificate_seconds",
	diagnosis.NodeMissed:          "glimpse_missed_node_seconds",
	diagnosis.RequestsFail:        "glimpse_http_requests_total",
	diagnosis.SlowDownloads:       "glimpse_first_byte_seconds_bucket",
	diagnosis.CorruptData:         "glimpse_chunk_verify_failures_total",
	diagnosis.EventsDropped:       "glimpse_events_dropped_total",
	diagnosis.NodeSilent:          "up",
}

func TestEachKindThatNeedsAnOperatorHasAnAlert(t *testing.T) {
	for _, e := range diagnosis.Table {
		series := cmp.Or(measuredKinds[e.Kind], ownProblems)
		watches := func(a alert) bool { return a.name == e.Alert && strings.Contains(a.expr, series) }
		// Nodes with untyped problems have no metric for them.
		if e.Level != diagnosis.OK && e.Kind != diagnosis.Untyped && !slices.ContainsFunc(alerts, watches) {
			t.Errorf("%s needs an alert %q that uses %s", e.Kind, e.Alert, series)
		}
	}
}

func TestStatusNamesWhatEachAlertNames(t *testing.T) {
	for _, a := range alerts {
		hasKind := slices.ContainsFunc(diagnosis.Table, func(e diagnosis.Entry) bool { return e.Alert == a.name })
		// Without nodes there is no status, and direct downloads have their own part of it.
		if !hasKind && a.name != "GlimpseDown" && a.name != "GlimpseDirectDownloadsSkipped" {
			t.Errorf("%s has no kind", a.name)
		}
		_, text, _ := strings.Cut(a.expr, "[")
		text, _, _ = strings.Cut(text, "]")
		window, _ := time.ParseDuration(text)
		wait, _ := time.ParseDuration(a.wait)
		for kind, trend := range diagnosis.Trends {
			if kind.Entry().Alert == a.name && (trend.Window != window || trend.Wait != wait) {
				t.Errorf("%s has other times than %s", kind, a.name)
			}
		}
	}
}
