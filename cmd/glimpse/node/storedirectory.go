package node

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cluster/placement"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/pause"
)

const (
	// A node records its stores before it joins the gossip, and the others read the records when they see the node. The
	// interval only repairs what failures have left.
	directoryInterval = time.Minute
	directoryPause    = time.Second     // between two reads for locations in unknown stores, and after an error
	directoryTimeout  = 5 * time.Second // for one exchange with the database
)

// storeDirectory writes the zoned stores of this node to the database, and reads those of the other nodes.
type storeDirectory struct {
	node   *Node
	stores *origin.Stores
	own    atomic.Pointer[[]registry.StoreRecord] // nil: this process records nothing
	wake   chan struct{}

	turn   chan struct{} // its holder talks to the database, and uses the following fields
	readAt time.Time
	built  map[[3]string]*origin.Store // by id, zone and description
}

// openDirectory adds the recorded stores to the configured ones. Without a cluster, no other node could do work for this one.
func (n *Node) openDirectory(ctx context.Context, stores *origin.Stores) error {
	if !n.config.IsClustered() {
		return nil
	}
	n.directory = &storeDirectory{node: n, stores: stores, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	stores.SetRefresh(func(ctx context.Context) { _ = n.directory.exchange(ctx, directoryPause) }) // run logs lasting errors
	n.background = append(n.background, n.directory.run)
	return n.directory.exchange(ctx, 0)
}

// announce records the zoned stores of this node. Nodes on hypervisors work for no other node, so they record nothing.
func (d *storeDirectory) announce(ctx context.Context, epoch uint32) error {
	if d == nil || d.node.config.Node.Role == "client" {
		return nil
	}
	n := d.node
	var own []registry.StoreRecord
	for _, st := range d.stores.All() {
		if st.Zone == "" {
			continue
		}
		text, err := json.Marshal(describeStore(st, n.storePlaces[st.ID]))
		if err != nil {
			return err
		}
		own = append(own, registry.StoreRecord{
			Store: st.ID, Zone: st.Zone, Node: n.id, NodeName: nodeName(n.config), Epoch: epoch,
			InZone: st.Zone == n.config.Node.Zone, Description: string(text),
		})
	}
	d.own.Store(&own)
	if d.exchange(ctx, 0) != nil { // a full database must not prevent the start
		pause.Wake(d.wake)
	}
	return nil
}

// run reads the records again when a node has started, and after each interval.
func (d *storeDirectory) run(ctx context.Context) {
	defer d.node.cluster.members.Watch(func(old, now *placement.Map) {
		for _, n := range now.Nodes() {
			if former, ok := old.Node(n.ID); n.Role != placement.Client && (!ok || former.Epoch != n.Epoch) {
				pause.Wake(d.wake)
			}
		}
	})()
	for failed := false; ; {
		err := d.exchange(ctx, 0)
		if err != nil && !failed && ctx.Err() == nil {
			d.node.log.WarnContext(ctx, "could not exchange the list of zoned stores with the database", "error", err)
		}
		next := directoryInterval
		if failed = err != nil; failed {
			next = directoryPause
		}
		select {
		case <-d.wake:
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
	}
}

// exchange reads the records unless the last attempt is younger than age. It writes those of this node if they differ, as
// after a restore of the database.
func (d *storeDirectory) exchange(ctx context.Context, age time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if time.Since(d.readAt) < age {
		return nil
	}
	defer func() { d.readAt = time.Now() }()
	records, err := d.node.db.StoreRecords(ctx)
	if err != nil {
		return err
	}
	d.apply(records)
	if own := d.own.Load(); own != nil && !slices.Equal(*own, recordsOf(d.node.id, records)) {
		return d.node.db.RecordStores(ctx, d.node.id, *own)
	}
	return nil
}

// recordsOf returns the records of one node in the form in which the node writes them.
func recordsOf(node string, all []registry.StoreRecord) (own []registry.StoreRecord) {
	for _, r := range all {
		if r.Node == node {
			r.Live = false
			own = append(own, r)
		}
	}
	return own
}

// apply builds a store from the first readable record of each id.
func (d *storeDirectory) apply(records []registry.StoreRecord) {
	var list []*origin.Store
	built := map[[3]string]*origin.Store{}
	for _, r := range records {
		// A record of this node is configured, or outdated.
		if r.Node == d.node.id || len(list) > 0 && list[len(list)-1].ID == r.Store {
			continue
		}
		key := [3]string{r.Store, r.Zone, r.Description}
		st := d.built[key]
		if st == nil {
			var err error
			if st, err = d.node.recordedStore(r); err != nil {
				d.node.log.Warn("the record of a store is damaged", "store", r.Store, "node", r.NodeName, "error", err)
				continue
			}
		}
		list, built[key] = append(list, st), st
	}
	d.built = built
	d.stores.SetRecorded(list)
}
