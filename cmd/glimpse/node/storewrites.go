package node

import (
	"context"

	"glimpse/backends"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/status"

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

func (n *Node) writeProblems() (all []diagnosis.Problem) {
	for _, st := range n.stores.All() {
		all = append(all, diagnosis.WriteProblems(st.ID, st.Writes.Health())...)
	}
	return all
}

var (
	storeRefusesDesc = prometheus.NewDesc("glimpse_store_refuses_writes",
		"1 while a store takes no data for this reason, else 0.", []string{"store", "reason"}, nil)
	storeFreeDesc = prometheus.NewDesc("glimpse_store_free_bytes",
		"Bytes that uploads can still use, if the store tells them.", []string{"store"}, nil)
	storeCapacityDesc = prometheus.NewDesc("glimpse_store_capacity_bytes",
		"Used and free bytes of a store together, if the store tells them.", []string{"store"}, nil)
)

func (n *Node) sendWriteMetrics(to samples) {
	one := map[bool]float64{true: 1}
	for _, st := range n.stores.All() {
		h := st.Writes.Health()
		for _, reason := range []backends.Refusal{backends.RefusalFull, backends.RefusalReadOnly, backends.RefusalUnknown} {
			to.gauge(storeRefusesDesc, one[h.Refusal == reason], st.ID, string(reason))
		}
		if h.HasSpace {
			to.gauge(storeFreeDesc, float64(h.Free), st.ID)
			to.gauge(storeCapacityDesc, float64(h.Total), st.ID)
		}
	}
}
