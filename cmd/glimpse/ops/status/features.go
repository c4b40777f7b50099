package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/proxy/reports/tally"
)

// A report shows the downloads of the last hour, so that a repaired mistake disappears. If there were none, it shows a day.
const (
	shortPeriod = time.Hour
	longPeriod  = 24 * time.Hour
	periodStep  = 10 * time.Minute // a period is up to this much longer
)

// Limits for the counts and texts of nodes.
const (
	maxReasons = 32
	maxLabel   = 64 // bytes of the name of a reason, and of an address
	maxRemedy  = 1000
	maxCount   = 1 << 40 // sums don't overflow
)

// Usage says how many downloads of the cluster have used a feature, and why the others have not.
type Usage struct {
	Period  int64 `json:"period_seconds"` // the time that the counts cover
	Used    int64 `json:"used"`
	Skipped int64 `json:"skipped"` // without the expected reasons
	// Share is Used / (Used + Skipped). Without such downloads, it has no meaning.
	Share   float64      `json:"share"`
	Reasons []SkipReason `json:"reasons"` // the most frequent first, but expected reasons after all others
}

// SkipReason counts the downloads of all nodes with one reason.
type SkipReason struct {
	tally.Skipped
	Node string `json:"node"` // has counted the most of them; the address and the remedy are those of this node
}

// Features has the counts of one node. A feature is nil if the node does not use it.
type Features struct {
	Direct      *Periods `json:"direct,omitempty"`
	Compression *Periods `json:"compression,omitempty"`
}

// Periods has the counts of shortPeriod and longPeriod, without the reasons that have not occurred.
type Periods struct {
	Hour tally.Counts `json:"hour"`
	Day  tally.Counts `json:"day"`
}

// CountSource returns the counts of a feature since the start, or false if the node does not use the feature.
type CountSource func() (tally.Counts, bool)

// countRecorder keeps earlier counts of a feature.
type countRecorder struct {
	source CountSource // nil: the node does not use the feature

	mu      sync.Mutex
	earlier []tally.Counts // one for each periodStep, the newest at the end
}

// record keeps the present counts. The caller calls it after each periodStep.
func (r *countRecorder) record() {
	if r.source == nil {
		return
	}
	now, _ := r.source()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.earlier = append(r.earlier[max(0, len(r.earlier)-int(longPeriod/periodStep)):], now)
}

func (r *countRecorder) periods() *Periods {
	if r.source == nil {
		return nil
	}
	now, used := r.source()
	if !used {
		return nil
	}
	return &Periods{Hour: subtract(now, r.before(shortPeriod)), Day: subtract(now, r.before(longPeriod))}
}

// before returns the newest counts that are at least this old.
func (r *countRecorder) before(period time.Duration) tally.Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := len(r.earlier) - 1 - int(period/periodStep); i >= 0 {
		return r.earlier[i]
	}
	return tally.Counts{}
}

func subtract(now, earlier tally.Counts) tally.Counts {
	rest := tally.Counts{Used: now.Used - earlier.Used}
	for _, s := range now.Skipped {
		if i := slices.IndexFunc(earlier.Skipped, func(e tally.Skipped) bool { return e.Name == s.Name }); i >= 0 {
			s.Count -= earlier.Skipped[i].Count
		}
		if s.Count > 0 {
			rest.Skipped = append(rest.Skipped, s)
		}
	}
	return rest
}

// mergeUsage adds up the counts of a feature. It returns nil if no node uses the feature. One node alone has no share: the
// target counts a direct download, and the node behind the load balancer counts a skipped one.
func mergeUsage(
	names map[string]string, reports map[string]NodeReport, feature func(*Features) *Periods,
) (shown *Usage, lastDay Usage) {
	hour, day := map[string]tally.Counts{}, map[string]tally.Counts{}
	for id, r := range reports {
		if r.Features == nil {
			continue
		}
		if p := feature(r.Features); p != nil {
			hour[id], day[id] = p.Hour, p.Day
		}
	}
	if len(hour) == 0 {
		return nil, Usage{}
	}
	u, long := sumCounts(shortPeriod, names, hour), sumCounts(longPeriod, names, day)
	if u.Used+u.Skipped == 0 {
		u = long
	}
	return &u, long
}

func sumCounts(period time.Duration, names map[string]string, byNode map[string]tally.Counts) Usage {
	u := Usage{Period: int64(period / time.Second), Reasons: []SkipReason{}}
	var single []SkipReason
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		counts := byNode[id]
		u.Used += min(max(0, counts.Used), maxCount)
		for _, s := range counts.Skipped[:min(len(counts.Skipped), maxReasons)] {
			s.Name, s.Address, s.Remedy = shorten(s.Name, maxLabel), shorten(s.Address, maxLabel), shorten(s.Remedy, maxRemedy)
			if s.Count = min(s.Count, maxCount); s.Count > 0 {
				single = append(single, SkipReason{s, names[id]})
			}
		}
	}
	slices.SortStableFunc(single, compareReasons)
	index := map[tally.Reason]int{}
	for _, s := range single {
		if !s.Expected {
			u.Skipped += s.Count
		}
		key := tally.Reason{Name: s.Name, Expected: s.Expected} // versions may differ in their remedies
		if i, ok := index[key]; ok {
			u.Reasons[i].Count += s.Count
			continue
		}
		index[key], u.Reasons = len(u.Reasons), append(u.Reasons, s)
	}
	slices.SortFunc(u.Reasons, compareReasons)
	u.Reasons = u.Reasons[:min(len(u.Reasons), maxReasons)]
	if u.Used > 0 {
		u.Share = float64(u.Used) / float64(u.Used+u.Skipped)
	}
	return u
}

func compareReasons(a, b SkipReason) int {
	return cmp.Or(compareBools(a.Expected, b.Expected), cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
}

// mainReason returns the reason that an operator should see. An expected reason only explains why there is no share, as after a
// typing error in a network. page.js has the same rule.
func (u *Usage) mainReason() (SkipReason, bool) {
	if len(u.Reasons) == 0 || u.Used > 0 && u.Skipped == 0 {
		return SkipReason{}, false
	}
	return u.Reasons[0], true
}
