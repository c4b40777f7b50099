package status

import (
	"context"
	"slices"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

// SickStores returns the stores that fail on this node, while another node of their zone knows no such fault. zones has the zone of
// each store. Only a node with a fault asks the other nodes.
func (c *Collector) SickStores(ctx context.Context, zones map[string]string) []string {
	failing := c.config.Local().failingStores()
	if len(failing) == 0 {
		return nil
	}
	members := c.config.Members()
	reports := c.NodeReports(ctx, members, interval(len(members)))
	return slices.DeleteFunc(failing, func(store string) bool {
		return !slices.ContainsFunc(members, func(m Member) bool {
			reaches := m.Role != "client" && (zones[store] == "" || zones[store] == m.Zone)
			//mutate:replace TestStoreIsSickOnlyIfItWorksElsewhere !slices.Contains(reports[m.ID].failingStores(), store) => true
			return reaches && reports[m.ID].Ready && !slices.Contains(reports[m.ID].failingStores(), store)
		})
	})
}

func (r NodeReport) failingStores() (ids []string) {
	for _, p := range r.Problems {
		if p.Kind == diagnosis.StoreUnavailable || p.Kind == diagnosis.StoreReadOnly || p.Kind == diagnosis.StoreFull {
			ids = append(ids, p.Subject)
		}
	}
	return ids
}
