package node

import (
	"fmt"
	"strconv"
	"strings"

	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/reports/tally"

	"github.com/prometheus/client_golang/prometheus"
)

// featureDescs are the metrics of a feature that counts its downloads in a tally.
type featureDescs struct{ used, skipped, info *prometheus.Desc }

var directDescs = featureDescs{
	used: prometheus.NewDesc("glimpse_direct_arrivals_total", "Redirected downloads that have arrived at this node.", nil, nil),
	skipped: prometheus.NewDesc("glimpse_direct_skipped_total", "Downloads that this node has not redirected, by reason.",
		[]string{"reason"}, nil),
	info: prometheus.NewDesc("glimpse_direct_skipped_info", "1 for each reason that has occurred since the start.",
		[]string{"reason", "expected", "remedy", "address"}, nil),
}

var compressionDescs = featureDescs{
	used: prometheus.NewDesc("glimpse_compression_downloads_total", "Downloads that this node has sent compressed.", nil, nil),
	skipped: prometheus.NewDesc("glimpse_compression_skipped_total", "Downloads that this node has not compressed, by reason.",
		[]string{"reason"}, nil),
	info: prometheus.NewDesc("glimpse_compression_skipped_info", "1 for each reason that has occurred since the start.",
		[]string{"reason", "expected", "remedy", "address"}, nil),
}

// directCounts is a status.CountSource. A node without api.direct_downloads skips nothing, but other nodes may send it clients.
func (n *Node) directCounts() (tally.Counts, bool) {
	if n.direct.tally == nil {
		return tally.Counts{}, false
	}
	counts := n.direct.tally.Counts()
	if len(n.config.API.Rules.Networks) == 0 {
		return tally.Counts{Used: counts.Used}, counts.Used > 0
	}
	return counts, true
}

// compressionCounts is a status.CountSource.
func (n *Node) compressionCounts() (tally.Counts, bool) {
	if n.compression.tally == nil || len(n.config.API.Settings.Codings) == 0 {
		return tally.Counts{}, false
	}
	return n.compression.tally.Counts(), true
}

// registerFeature exports the counts of a feature while the node uses it.
func (m *metrics) registerFeature(d featureDescs, source status.CountSource) {
	m.reg.MustRegister(collector(func(to samples) {
		counts, used := source()
		if !used {
			return
		}
		to.count(d.used, counts.Used)
		for _, s := range counts.Skipped {
			to.count(d.skipped, s.Count, s.Name)
			if s.Count > 0 { // so the alert ends with the restart that follows a correction of the configuration
				address := fmt.Sprintf("%.64s", strings.ToValidUTF8(s.Address, "?")) // it may come from a header
				to.gauge(d.info, 1, s.Name, strconv.FormatBool(s.Expected), s.Remedy, address)
			}
		}
	}))
}
