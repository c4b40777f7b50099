package activity

import (
	"cmp"
	"context"
	"slices"

	"glimpse/proxy/reports/history"
)

// TransferSum describes the transfers of one project, image or client on all nodes.
type TransferSum struct {
	Key  string `json:"key"`            // an id or an address; "": unknown
	Name string `json:"name,omitempty"` // of an image
	history.Sum
}

// sum adds up all transfers that match. The limit of the query applies to the sums.
func (c *Cluster) sum(ctx context.Context, q history.Query) Transfers {
	limit := max(q.Limit, 1)
	answers, known := c.askAll(ctx, question{Transfers: &q})
	sums := history.Sums{}
	for _, a := range answers {
		for key, s := range a.Sums {
			sums.Add(key, s)
		}
	}
	r := Transfers{Sums: []TransferSum{}, Coverage: known}
	for key, s := range sums {
		r.Sums, r.TotalBytes = append(r.Sums, TransferSum{Key: key, Sum: s}), r.TotalBytes+s.Bytes
	}
	slices.SortFunc(r.Sums, func(a, b TransferSum) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(b.Transfers, a.Transfers), cmp.Compare(a.Key, b.Key))
	})
	r.Sums = r.Sums[:min(len(r.Sums), limit)]
	r.MoreSums = len(sums) - len(r.Sums)
	return r
}
