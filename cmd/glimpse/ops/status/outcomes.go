package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/history"
)

// MaxFailures limits the failed transfers of a report, and its complete uploads.
const MaxFailures = 5

// MaxEvents limits the events of a report.
const MaxEvents = 10

// Store describes an image store. In a Report, the worst state and the least free space of all nodes count.
type Store struct {
	ID    string `json:"id"`
	Zone  string `json:"zone,omitempty"`
	State string `json:"state"`
	// Free and Total are nil if the store does not tell its space.
	Free  *int64 `json:"free_bytes,omitempty"`
	Total *int64 `json:"capacity_bytes,omitempty"`
	// Nodes have this state, unless the store works.
	Nodes []string `json:"nodes,omitempty"`
}

const storeWorks = "works"

// storeStates are the states by the kind of a problem, the worst first.
var storeStates = []struct {
	kind  diagnosis.Kind
	state string
}{
	{diagnosis.StoreUnavailable, "unavailable"},
	{diagnosis.StoreFull, "full"},
	{diagnosis.StoreReadOnly, "read-only"},
	{diagnosis.StoreNearlyFull, "nearly full"},
}

// addOutcomes sets Stores, Failures, Uploads and Events.
func (r *Report) addOutcomes(names map[string]string, reports map[string]NodeReport) {
	stores := map[string]Store{}
	r.Stores, r.Failures, r.Events = []Store{}, []activity.Transfer{}, []history.Event{}
	r.Uploads = []activity.Transfer{}
	for id, node := range reports {
		for _, s := range node.Stores {
			if known, ok := stores[s.ID]; !ok || s.Free != nil && (known.Free == nil || *s.Free < *known.Free) {
				stores[s.ID] = s
			}
		}
		for _, e := range slices.Backward(node.Events) {
			e.Node = names[id]
			r.Events = append(r.Events, e)
		}
		for _, t := range node.Failures {
			r.Failures = append(r.Failures, activity.Describe(t, names[id]))
		}
		for _, t := range node.Uploads {
			r.Uploads = append(r.Uploads, activity.Describe(t, names[id]))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		s := stores[id]
		s.State, s.Nodes = stateOfStore(id, names, reports)
		r.Stores = append(r.Stores, s)
	}
	r.Failures, r.Uploads = keepLatest(r.Failures), keepLatest(r.Uploads)
	history.SortEvents(r.Events)
	slices.Reverse(r.Events)
	r.Events = r.Events[:min(len(r.Events), MaxEvents)]
}

// keepLatest returns the transfers that have ended last, the newest first.
func keepLatest(all []activity.Transfer) []activity.Transfer {
	end := func(t activity.Transfer) time.Time {
		return t.Start.Add(time.Duration(t.Seconds * float64(time.Second)))
	}
	slices.SortFunc(all, func(a, b activity.Transfer) int {
		return cmp.Or(end(b).Compare(end(a)), cmp.Compare(a.Node, b.Node))
	})
	return all[:min(len(all), MaxFailures)]
}

func stateOfStore(store string, names map[string]string, reports map[string]NodeReport) (state string, nodes []string) {
	for _, s := range storeStates {
		for id, node := range reports {
			if slices.ContainsFunc(node.Problems, func(p diagnosis.Problem) bool { return p.Kind == s.kind && p.Subject == store }) {
				nodes = append(nodes, names[id])
			}
		}
		if len(nodes) > 0 {
			slices.Sort(nodes)
			return s.state, nodes
		}
	}
	return storeWorks, nil
}
