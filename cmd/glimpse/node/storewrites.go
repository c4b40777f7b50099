package node

import (
	"context"

	"glimpse/backends"
	"glimpse/cmd/glimpse/diagnosis"

	"github.com/prometheus/client_golang/prometheus"
)

// watchWrites gives a watch to each store that should take uploads. Call it before openFarStores, which copies the stores.
func (n *Node) watchWrites() {
	isNear := zoneFilter(n.config)
	for i, st := range n.stores {
		if st.ReadOnly {
			continue
		}
		w := backends.NewWriteWatch(st.Backend, n.log.With("store", st.ID))
		n.stores[i].Writes = w
		usesItself := n.config.Node.Role != "client" && (isNear == nil || isNear(st.Zone) || st.Unshared)
		n.background = append(n.background, func(ctx context.Context) { w.Run(ctx, usesItself) })
	}
	n.metrics.reg.MustRegister(collector(n.sendWriteMetrics))
}

// sickStores returns the stores that fail on this node, and work on another one.
func (n *Node) sickStores(ctx context.Context) []string {
	if n.cluster == nil {
		return nil
	}
	zones := map[string]string{}
	for _, st := range n.stores {
		zones[st.ID] = st.Zone
	}
	return n.status.SickStores(ctx, zones)
}

func (n *Node) writeProblems() (all []diagnosis.Problem) {
	for _, st := range n.stores {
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
	for _, st := range n.stores {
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
