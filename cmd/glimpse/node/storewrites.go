package node

import (
	"context"
	"slices"

	"glimpse/backends"
	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/proxy/origin"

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

// leavesStoreToOthers reports whether a store fails on this node, and another node of its zone runs. A full store is full for all.
func (n *Node) leavesStoreToOthers(id string) bool {
	i := slices.IndexFunc(n.stores, func(st origin.Store) bool { return st.ID == id })
	if i < 0 || n.cluster == nil {
		return false
	}
	st := n.stores[i]
	refusal := st.Writes.Health().Refusal
	fails := n.outages.has(id) || refusal != "" && refusal != backends.RefusalFull ||
		slices.ContainsFunc(n.outages.readFaults(), func(f origin.Fault) bool { return f.Store == id })
	return fails && slices.ContainsFunc(n.cluster.members.Placement().Nodes(), func(other placement.Node) bool {
		return other.ID != n.id && other.Role == placement.Member && (st.Zone == "" || other.Zone == st.Zone)
	})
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
