package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/tally"
)

// featureSeries starts a node with given counts, and returns it with the series of these counts.
func featureSeries(t *testing.T, counts *tally.Tally, sets ...string) (n *testNode, series []string) {
	n = startChanged(t, discardLog(), "", sets, Reload{}, func(n *Node) { n.direct.tally, n.compression.tally = counts, counts })
	families, err := n.metrics.reg.Gather()
	testkit.Must(t, err)
	for _, f := range families {
		name := f.GetName()
		if !strings.Contains(name, "_skipped_") && name != "glimpse_direct_arrivals_total" && name != "glimpse_compression_downloads_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			line := name
			for _, l := range m.GetLabel() {
				line += " " + l.GetName() + "=" + l.GetValue()
			}
			series = append(series, fmt.Sprint(line, " ", m.GetCounter().GetValue()+m.GetGauge().GetValue()))
		}
	}
	return n, series
}

func TestNodeShowsCountsOnlyOfFeaturesThatItUses(t *testing.T) {
	counts := tally.New(tally.Reason{Name: "never"})
	counts.Skip(tally.Reason{Name: "firewall", Remedy: "open it"}, "\xff"+strings.Repeat("a", 100))
	n, series := featureSeries(t, counts)
	if r := n.status.Report(t.Context()); len(series) > 0 || r.DirectUsage != nil || r.CompressionUsage != nil {
		t.Errorf("without the features: %q, %+v, %+v", series, r.DirectUsage, r.CompressionUsage)
	}

	counts.Use()
	if _, series = featureSeries(t, counts); !slices.Equal(series, []string{"glimpse_direct_arrivals_total 1"}) {
		t.Errorf("a target without api.direct_downloads: %q", series)
	}

	n, series = featureSeries(t, counts, "api.direct_downloads=[{network: 10.0.0.0/8}]", "api.compress_downloads=[zstd]")
	var want []string
	for _, used := range []string{"glimpse_compression_downloads_total 1", "glimpse_direct_arrivals_total 1"} {
		prefix := "glimpse_" + strings.Split(used, "_")[1] + "_skipped_"
		want = append(want, used, prefix+"info address=?"+strings.Repeat("a", 63)+" expected=false reason=firewall remedy=open it 1",
			prefix+"total reason=firewall 1", prefix+"total reason=never 0")
	}
	if !slices.Equal(series, want) {
		t.Errorf("got %q\nwant %q", series, want)
	}
	if r := n.status.Report(t.Context()); r.DirectUsage.Share != 0.5 || r.CompressionUsage.Share != 0.5 {
		t.Errorf("with both features: %+v, %+v", r.DirectUsage, r.CompressionUsage)
	}
}
