package status

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

const (
	minRefresh     = 2  // seconds
	clusterEntries = 40 // transfers and warnings of all nodes
)

// merge makes the report about a cluster. Nodes without a report don't answer.
func merge(cluster, self string, members []Member, reports map[string]NodeReport) Report {
	r := Report{Cluster: cluster, Refresh: max(minRefresh, int64(math.Ceil(interval(len(members)).Seconds()))), History: History{Clients: []int64{}, Stores: []int64{}, Peers: []int64{}}}
	names := map[string]string{}
	for _, m := range members {
		names[m.ID] = cmp.Or(m.Name, m.ID)
		n := Node{Member: m, Self: m.ID == self}
		if report, ok := reports[m.ID]; ok {
			n.Details = &report.Details
			if !report.Ready && m.State == "ready" {
				n.State = NotReady
			}
		} else {
			n.State = NoAnswer
		}
		r.Nodes = append(r.Nodes, n)
	}
	r.Self = names[self]
	var total Traffic
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		node := reports[id]
		total.Clients += node.Traffic.Clients
		total.Stores += node.Traffic.Stores
		r.Direct += node.Traffic.Direct
		r.Compression += node.Traffic.Compression
		r.History.Step = max(r.History.Step, node.History.Step)
		r.History.add(node.History)
		r.MoreTransfers += node.MoreTransfers
		for _, t := range node.Transfers {
			r.Transfers = append(r.Transfers, t.onNode(names[id]))
		}
		for _, w := range node.Warnings {
			w.Node = names[id]
			r.Warnings = append(r.Warnings, w)
		}
	}
	for _, f := range reports[self].Failed {
		if _, alive := names[f.ID]; !alive {
			r.Nodes = append(r.Nodes, Node{Member: f.Member, FailedAge: f.Age})
		}
	}
	r.Total, r.Recent = newSavings(total.Clients, total.Stores), r.History.savings()
	var directDay Usage
	r.DirectUsage, directDay = mergeUsage(names, reports, func(f *Features) *Periods { return f.Direct })
	r.CompressionUsage, _ = mergeUsage(names, reports, func(f *Features) *Periods { return f.Compression })
	r.Transfers, r.Services = groupTransfers(r.Transfers), mergeServices(names, reports)
	if more := len(r.Transfers) - clusterEntries; more > 0 {
		r.Transfers, r.MoreTransfers = r.Transfers[:clusterEntries], r.MoreTransfers+more
	}
	slices.SortStableFunc(r.Warnings, func(a, b Warning) int { return b.Time.Compare(a.Time) })
	r.Warnings = append([]Warning{}, r.Warnings[:min(len(r.Warnings), clusterEntries)]...)
	r.judgeDrains()
	slices.SortFunc(r.Nodes, compareNodes)
	for _, n := range r.Nodes {
		if n.Details == nil {
			r.Uncounted = append(r.Uncounted, cmp.Or(n.Name, n.ID))
		}
	}
	r.addHosts(reports)
	r.noteUnchecked(reports)
	r.findProblems(reports)
	r.addOutcomes(names, reports)
	r.APIURL = reports[self].APIURL
	if total.Clients == 0 && len(r.Transfers)+len(r.Uploads) == 0 && r.Level != diagnosis.Failing {
		r.FirstCommands = reports[self].FirstCommands
	}
	r.noteSlowNodes(reports)
	r.noteFarNodes(reports)
	r.noteSkippedDownloads(directDay)
	return r
}

// compareBools puts false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// compareWorking puts nodes that don't work first.
func compareWorking(a, b Node) int { return compareBools(a.Works(), b.Works()) }

func compareNodes(a, b Node) int {
	return cmp.Or(strings.Compare(a.Zone, b.Zone), compareWorking(a, b), strings.Compare(b.Role, a.Role), // members before clients
		strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
}

// mergeServices combines the last runs of a service on all nodes.
func mergeServices(names map[string]string, reports map[string]NodeReport) []Service {
	byName := map[string]*Service{}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		for _, s := range reports[id].Services {
			if s.Error != "" {
				s.FailsOn = []string{names[id]}
			}
			sum := byName[s.Name]
			if sum == nil {
				byName[s.Name] = &s
				continue
			}
			sum.add(s)
		}
	}
	all := make([]Service, 0, len(byName))
	for _, s := range byName {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b Service) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (s *Service) add(o Service) {
	later := s.LastRun < 0 || o.LastRun >= 0 && o.LastRun < s.LastRun
	o.State = strongerState(s.State, o.State)
	s.State = o.State
	if s.OncePerCluster { // only the last run counts, on whichever node
		if later {
			*s = o
		}
		return
	}
	if later {
		s.LastRun = o.LastRun
	}
	if s.Name == "import-queue" { // the nodes see the same waiting imports
		shared := min(s.Left, o.Left)
		o.Seen, o.Left = o.Seen-shared, o.Left-shared
	}
	s.Seen, s.Done, s.Left, s.Bytes = s.Seen+o.Seen, s.Done+o.Done, s.Left+o.Left, s.Bytes+o.Bytes
	s.Error, s.FailsOn = cmp.Or(s.Error, o.Error), append(s.FailsOn, o.FailsOn...)
}

// strongerState returns the state of a service on two nodes: a pause on one of them is visible.
func strongerState(a, b string) string {
	for _, s := range []string{"paused", "running"} {
		if a == s || b == s {
			return s
		}
	}
	return a
}
