package history

import (
	"strings"
)

// Values of Query.SumBy.
const (
	ByProject = "project"
	ByImage   = "image"
	ByClient  = "client"
)

// otherKeys is the key for the transfers beyond maxKeys.
const otherKeys, maxKeys = "others", 20_000

// Sum describes the transfers of one project, image or client. Its JSON form is an interface for scripts.
type Sum struct {
	Transfers int   `json:"transfers"`
	Running   int   `json:"running"`
	Failed    int   `json:"failed"`
	Bytes     int64 `json:"bytes"`

	NotCached NotCached `json:"not_cached_bytes,omitzero"`
}

// NotCached has the bytes of fetches that a cache could have saved, by the reason. See NoSpace.
type NotCached struct {
	NoSpace      int64 `json:"no_space"`
	CacheFailed  int64 `json:"cache_failed"`
	NotCacheable int64 `json:"not_cacheable"`
	Evicted      int64 `json:"evicted"`
}

// Plus returns the sum of both.
func (n NotCached) Plus(more NotCached) NotCached {
	return NotCached{
		n.NoSpace + more.NoSpace, n.CacheFailed + more.CacheFailed, n.NotCacheable + more.NotCacheable,
		n.Evicted + more.Evicted,
	}
}

// Sums have ids or addresses as keys. The key is "" for transfers without one.
type Sums map[string]Sum

// Add adds the sum of further transfers.
func (all Sums) Add(key string, more Sum) {
	if _, isKnown := all[key]; !isKnown && len(all) >= maxKeys {
		key = otherKeys
	}
	s := all[key]
	all[key] = Sum{
		s.Transfers + more.Transfers, s.Running + more.Running, s.Failed + more.Failed, s.Bytes + more.Bytes,
		s.NotCached.Plus(more.NotCached),
	}
}

// AddTransfer adds a transfer that matches a query. Steps count only if the query has their kind: otherwise one
// download would count several times. But no download follows an unsuccessful read of a record.
func (all Sums) AddTransfer(t Transfer, q Query) {
	isLastStep := t.Kind == Record && t.Outcome != Complete
	if t.isStep() && !isLastStep && q.Kind == "" {
		return
	}
	s := Sum{Transfers: 1, Bytes: t.Bytes}
	switch t.Outcome {
	case Running:
		s.Running = 1
	case Failed:
		s.Failed = 1
	}
	switch {
	case t.Forwarded == NoSpace:
		s.NotCached.NoSpace = t.Bytes
	case t.Forwarded == CacheFailed:
		s.NotCached.CacheFailed = t.Bytes
	case t.Forwarded != "":
		s.NotCached.NotCacheable = t.Bytes
	case t.Kind == Fetch:
		s.NotCached.Evicted = t.Refetched
	}
	switch q.SumBy {
	case ByProject:
		all.Add(t.Project, s)
	case ByImage:
		all.Add(strings.ToLower(t.Image), s)
	case ByClient:
		all.Add(t.Client, s)
	}
}
