package status

import (
	"cmp"
	"maps"
	"slices"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/hostreport"
)

// maxHosts limits the hosts in the report of one node.
const maxHosts = 200

// limitHosts keeps the n most urgent hosts.
func (r *NodeReport) limitHosts(n int) {
	hostreport.Sort(r.Hosts)
	n = min(n, len(r.Hosts))
	for _, h := range r.Hosts[n:] {
		if !h.IsCalm() {
			r.MoreHosts++
		}
	}
	r.Hosts = r.Hosts[:n]
}

// addHosts sets Hosts, and adds a note about incomplete disks. A host can change its node, so its newest report counts.
func (r *Report) addHosts(reports map[string]NodeReport) {
	newest, receivers := map[string]hostreport.Host{}, map[string]string{}
	for _, n := range r.Nodes {
		r.MoreHosts += reports[n.ID].MoreHosts
		for _, h := range reports[n.ID].Hosts {
			if old, known := newest[h.ID]; !known || h.Age < old.Age {
				newest[h.ID], receivers[h.ID] = h, cmp.Or(n.Name, n.ID)
			}
		}
	}
	maps.DeleteFunc(newest, func(_ string, h hostreport.Host) bool { return h.IsCalm() })
	maps.DeleteFunc(receivers, func(id, _ string) bool { return newest[id].Incomplete == 0 })
	r.Hosts = slices.Collect(maps.Values(newest))
	hostreport.Sort(r.Hosts)
	if len(receivers) == 0 {
		return
	}
	names := diagnosis.NameHosts(r.Hosts, func(h hostreport.Host) bool { return h.Incomplete > 0 })
	if r.MoreHosts > 0 {
		names += " (at least)"
	}
	r.Notes = append(r.Notes, Note{
		Nodes: slices.Compact(slices.Sorted(maps.Values(receivers))), Kind: "incomplete_disks",
		Text: "guests need the nodes, because disks are incomplete on " + names,
	})
}

// joinWaitingGuests replaces a problem about the hosts of one node by that of all nodes. It returns false if newer
// reports have ended the problem. The checks of Diagnose have no hosts, so their problems stay as they are.
func (r *Report) joinWaitingGuests(p diagnosis.Problem, from NodeReport) (_ diagnosis.Problem, lasts bool) {
	if p.Kind != diagnosis.GuestsWait || len(from.Hosts) == 0 {
		return p, true
	}
	all := diagnosis.WaitingGuests(r.Hosts)
	if len(all) == 0 {
		return p, false
	}
	return all[0], true
}
