package node

import (
	"context"

	"glimpse/backends"
	"glimpse/cmd/glimpse/ops/status"

	"github.com/prometheus/client_golang/prometheus"
)

// sickStores returns the stores that fail on this node, and work on another one.
func (n *Node) sickStores(ctx context.Context) []string {
	if n.cluster == nil {
		return nil
	}
	zones := map[string]string{}
	for _, st := range n.stores.All() {
		zones[st.ID] = st.Zone
	}
	return n.status.SickStores(ctx, zones)
}

func (n *Node) describeStores() (all []status.Store) {
	for _, st := range n.stores.All() {
		s := status.Store{ID: st.ID, Zone: st.Zone}
		if h := st.Writes.Health(); h.HasSpace {
			s.Free, s.Total = &h.Free, &h.Total
		}
		all = append(all, s)
	}
	return all
}

var (
	storeUnavailableDesc = prometheus.NewDesc("glimpse_store_unavailable",
		"Unavailable servers and folders of a store.", []string{"store"}, nil)
	storeRefusesDesc = prometheus.NewDesc("glimpse_store_refuses_writes",
		"1 while a store takes no data for this reason, else 0.", []string{"store", "reason"}, nil)
	storeFreeDesc = prometheus.NewDesc("glimpse_store_free_bytes",
		"Bytes that uploads can still use, if the store tells them.", []string{"store"}, nil)
	storeCapacityDesc = prometheus.NewDesc("glimpse_store_capacity_bytes",
		"Used and free bytes of a store together, if the store tells them.", []string{"store"}, nil)
)

func (n *Node) sendStoreMetrics(to samples) {
	one := map[bool]float64{true: 1}
	for _, v := range n.stores.Verdicts() {
		to.gauge(storeUnavailableDesc, float64(v.Unusable), v.Store)
		h := v.Writes
		for _, reason := range []backends.Refusal{backends.RefusalFull, backends.RefusalReadOnly, backends.RefusalUnknown} {
			to.gauge(storeRefusesDesc, one[h.Refusal == reason], v.Store, string(reason))
		}
		if h.HasSpace {
			to.gauge(storeFreeDesc, float64(h.Free), v.Store)
			to.gauge(storeCapacityDesc, float64(h.Total), v.Store)
		}
	}
}
