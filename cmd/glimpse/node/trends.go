package node

import (
	"errors"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry"

	"github.com/prometheus/client_golang/prometheus"
)

// trendCounts returns the counters that alerts judge; see diagnosis.Trends.
func (n *Node) trendCounts() map[diagnosis.Counter]diagnosis.Count {
	counts := map[diagnosis.Counter]diagnosis.Count{}
	add := func(kind diagnosis.Kind, subject string, bad, all float64) {
		c := diagnosis.Counter{Kind: kind, Subject: subject}
		counts[c] = diagnosis.Count{Bad: counts[c].Bad + bad, All: counts[c].All + all}
	}
	judged := prometheus.NewRegistry()
	judged.MustRegister(n.metrics.requests, n.metrics.firstByte, n.metrics.eventsDropped)
	families, _ := judged.Gather() // only inconsistent metrics fail
	for _, f := range families {
		for _, m := range f.GetMetric() {
			labels, value := map[string]string{}, m.GetCounter().GetValue()
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if route := labels["route"]; route != "" && !strings.HasPrefix(route, "/") {
				add(diagnosis.RequestsFail, route, map[string]float64{"failed": value}[labels["result"]], value)
			} else if target := labels["target"]; target != "" {
				add(diagnosis.EventsDropped, target, value, 0)
			}
			for _, b := range m.GetHistogram().GetBucket() {
				if all := m.GetHistogram().GetSampleCount(); b.GetUpperBound() == 2 {
					add(diagnosis.SlowDownloads, "2s", float64(all-b.GetCumulativeCount()), float64(all))
				}
			}
		}
	}
	for source, failures := range n.cache.Stats().VerifyFailures {
		add(diagnosis.CorruptData, source, float64(failures), 0)
	}
	if n.cluster != nil {
		p := n.cluster.peers.Stats()
		add(diagnosis.PeersFail, "", float64(p.Unreachable+p.Refused), 0)
	}
	if reachable, _ := n.health.database(); reachable { // an outage makes most services fail
		for _, s := range n.runner.LocalStatus() {
			if !errors.Is(s.Err, registry.ErrPaused) { // a problem of its own, or a trial
				add(diagnosis.ServiceFails, s.Name, float64(s.Failures), 0)
			}
		}
	}
	return counts
}
