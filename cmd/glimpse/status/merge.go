package status

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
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
			t.Nodes = []string{names[id]}
			r.Transfers = append(r.Transfers, t)
		}
		for _, w := range node.Warnings {
			w.Node = names[id]
			r.Warnings = append(r.Warnings, w)
		}
	}
	for _, f := range reports[self].Failed { // nodes of 0.3.0 also report forgotten nodes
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
	slices.SortFunc(r.Nodes, compareNodes)
	r.addHosts(reports)
	r.noteUnchecked(reports)
	r.findProblems(reports)
	r.addOutcomes(names, reports)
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

// groupTransfers adds up the transfers with the same image and kind. The longest come first.
func groupTransfers(single []Transfer) []Transfer {
	all := []Transfer{}
	index := map[[2]string]int{}
	for _, t := range single {
		key := [2]string{t.Image, t.Kind}
		i, ok := index[key]
		if !ok {
			index[key] = len(all)
			all = append(all, t)
			continue
		}
		sum := &all[i]
		sum.Count, sum.Done, sum.Rate, sum.Age = sum.Count+t.Count, sum.Done+t.Done, sum.Rate+t.Rate, max(sum.Age, t.Age)
		sum.Nodes = append(sum.Nodes, t.Nodes...)
		if sum.Size < 0 || t.Size < 0 {
			sum.Size = -1
		} else {
			sum.Size += t.Size
		}
	}
	slices.SortStableFunc(all, func(a, b Transfer) int { return cmp.Or(cmp.Compare(b.Age, a.Age), strings.Compare(a.Image, b.Image)) })
	return all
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
