package activity

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
)

const busiestPeriods = 5

// Period has the sums of all nodes for a part of the week.
type Period struct {
	Start    time.Time `json:"start"`
	Sent     int64     `json:"clients_bytes"`
	Received int64     `json:"uploaded_bytes"`
	Fetched  int64     `json:"stores_bytes"`
	Failures int       `json:"failures"`
	Longest  float64   `json:"longest_seconds"` // of a request
	// Limit is the name of the meter.Cause for which clients have waited most, and LimitShare its part of all waits.
	// It is "store_writes" if mainly uploads have waited for the stores, because no cache shortens these waits.
	Limit      string  `json:"limit,omitempty"`
	LimitShare float64 `json:"limit_share,omitzero"`
}

// Advice answers whether the cluster needs more nodes. Waits alone don't decide that, so they give no advice.
type Advice struct {
	Cause   string    `json:"cause"`
	Text    string    `json:"text"`
	Periods int       `json:"periods"` // in which the nodes have measured the cause
	Last    time.Time `json:"last"`    // the start of the last one
}

// Full links harm nobody if all clients of a period together wait for less than shortWait.
const shortWait = 10 * time.Second

var adviceRules = []struct {
	cause, text string
	applies     func(history.Period) bool
}{
	{
		"cache", "The cache was too small: the image stores sent evicted data again. " +
			"Increase cache.disk.size, or add nodes.",
		func(p history.Period) bool { return p.SmallCache > 0 },
	},
	{
		"links", "The links of the nodes were full. Further nodes or faster links shorten such downloads.",
		func(p history.Period) bool { return p.FullLink > p.Sent/2 && p.Waited[meter.Network] >= shortWait },
	},
}

func advise(sums map[int64]history.Period) []Advice {
	all := []Advice{}
	for _, rule := range adviceRules {
		count, last := 0, int64(0)
		for start, p := range sums {
			if rule.applies(p) {
				count, last = count+1, max(last, start)
			}
		}
		if count > 0 {
			all = append(all, Advice{rule.cause, rule.text, count, time.Unix(last, 0).UTC()})
		}
	}
	return all
}

// Week describes the last seven days.
type Week struct {
	Now     time.Time `json:"now"`
	Step    int64     `json:"step_seconds"`
	Periods []Period  `json:"periods"` // those with transfers, the oldest first
	Busiest []Period  `json:"busiest"`
	Advice  []Advice  `json:"advice"`
	Coverage
}

// Week returns the sums of all nodes.
func (c *Cluster) Week(ctx context.Context) Week {
	answers, known := c.askAll(ctx, question{Week: true})
	sums := map[int64]history.Period{}
	for _, a := range answers {
		for start, p := range a.Periods {
			p.Add(sums[start])
			sums[start] = p
		}
	}
	w := Week{Now: time.Now().UTC(), Step: int64(history.PeriodLength.Seconds()), Periods: []Period{}, Coverage: known}
	for _, start := range slices.Sorted(maps.Keys(sums)) {
		w.Periods = append(w.Periods, describePeriod(start, sums[start]))
	}
	w.Busiest = slices.DeleteFunc(slices.Clone(w.Periods), func(p Period) bool { return p.Sent+p.Received == 0 })
	slices.SortStableFunc(w.Busiest, func(a, b Period) int { return cmp.Compare(b.Sent+b.Received, a.Sent+a.Received) })
	w.Busiest = w.Busiest[:min(len(w.Busiest), busiestPeriods)]
	w.Advice = advise(sums)
	return w
}

func describePeriod(start int64, p history.Period) Period {
	d := Period{
		Start: time.Unix(start, 0).UTC(), Sent: p.Sent, Received: p.Received, Fetched: p.Fetched, Failures: p.Failures, Longest: seconds(p.Longest),
	}
	// As in findStoreWaits. Each fetched byte has this many readers, which all wait while the fetch waits.
	readers := max(float64(p.Sent)/float64(max(p.Fetched, 1)), 1)
	forReads := time.Duration(readers * float64(p.FetchWait))
	behind := min(forReads-p.Waited[meter.Store], p.Waited[meter.Peer])
	if behind > 0 {
		p.Waited[meter.Store] += behind
		p.Waited[meter.Peer] -= behind
	}
	var all time.Duration
	for _, waited := range p.Waited {
		all += waited
	}
	if limit := p.Waited.Longest(); all > 0 {
		d.Limit, d.LimitShare = limit.String(), float64(p.Waited[limit])/float64(all)
		if limit == meter.Store && p.Received > p.Fetched && forReads < p.Waited[limit]/2 {
			d.Limit = "store_writes"
		}
	}
	return d
}
