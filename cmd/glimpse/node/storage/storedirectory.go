package storage

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cluster/placement"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	// A node records its stores before it joins the gossip, and the others read the records when they see the node. The
	// interval covers failed reads and forgotten stores.
	directoryInterval = time.Minute
	directoryPause    = time.Second     // between two reads for locations in unknown stores, and after an error
	directoryTimeout  = 5 * time.Second // for one exchange with the database
)

// storeDirectory writes the zoned stores of this node to the database, and reads those of the other nodes.
type storeDirectory struct {
	owner     *Stores
	stores    *origin.Stores
	own       atomic.Pointer[[]registry.StoreRecord] // nil: this process records nothing
	wake      chan struct{}
	conflicts atomic.Pointer[[]string] // ids of the stores that other nodes describe differently

	turn   chan struct{} // its holder talks to the database, and uses the following fields
	readAt time.Time
	built  map[builtKey]*origin.Store
}

// builtKey contains everything from which a recorded store is built.
type builtKey struct {
	id, zone, description string
	weight                int
}

// openDirectory adds the recorded stores to the configured ones. Without a cluster, no other node could do work for this one.
func (s *Stores) openDirectory(ctx context.Context) error {
	if !s.Config.IsClustered() {
		return nil
	}
	s.directory = &storeDirectory{owner: s, stores: s.index, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	s.index.SetRefresh(func(ctx context.Context) { _ = s.directory.exchange(ctx, directoryPause) }) // run logs lasting errors
	s.Background(s.directory.run)
	return s.Refresh(ctx)
}

// Refresh reads the records of the other nodes now. The process must belong to a cluster.
func (s *Stores) Refresh(ctx context.Context) error { return s.directory.exchange(ctx, 0) }

// Announce records the zoned stores of this node. Nodes on hypervisors work for no other node, so they record nothing.
func (s *Stores) Announce(ctx context.Context, epoch uint32) error {
	d := s.directory
	//mutate:false TestMembersKeepTheirZonedStoresRecorded
	if d == nil || s.Config.Node.Role == "client" {
		return nil
	}
	var own []registry.StoreRecord
	for _, st := range d.stores.All() {
		//mutate:false TestMembersKeepTheirZonedStoresRecorded
		if st.Zone == "" {
			continue
		}
		text, err := json.Marshal(describeStore(st, s.places[st.ID]))
		if err != nil {
			return err
		}
		own = append(own, registry.StoreRecord{
			Store: st.ID, Zone: st.Zone, Node: s.NodeID, NodeName: s.Config.NodeName(), Epoch: epoch,
			//mutate:replace TestMembersKeepTheirZonedStoresRecorded st.Zone == s.Config.Node.Zone => true
			InZone: st.Zone == s.Config.Node.Zone, Description: string(text),
		})
	}
	d.own.Store(&own)
	if d.exchange(ctx, 0) != nil { // a full database must not prevent the start
		pause.Wake(d.wake)
	}
	return nil
}

// promptNodes is the size up to which a cluster reads the records for each new node. In a larger one, many nodes may start
// together, and one read per directoryPause serves them all.
const promptNodes = 10

// run reads the records again when a node has started, and after each interval.
func (d *storeDirectory) run(ctx context.Context) {
	var isLarge atomic.Bool
	defer d.owner.Members.Watch(func(old, now *placement.Map) {
		isLarge.Store(len(now.Nodes()) > promptNodes)
		for _, n := range now.Nodes() {
			if former, ok := old.Node(n.ID); n.Role != placement.Client && (!ok || former.Epoch != n.Epoch) {
				pause.Wake(d.wake)
			}
		}
	})()
	for failed := false; ; {
		err := d.exchange(ctx, 0)
		if err != nil && !failed && ctx.Err() == nil {
			d.owner.Log.WarnContext(ctx, "could not exchange the list of zoned stores with the database", "error", err)
		}
		next := directoryInterval
		if failed = err != nil; failed {
			next = directoryPause
		}
		if isLarge.Load() {
			_ = pause.For(ctx, directoryPause) // the select notices the end of ctx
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
	records, err := d.owner.Saved.Remember("stores", func() ([]registry.StoreRecord, error) { return d.owner.DB.Nodes.StoreRecords(ctx) })
	if err != nil {
		return err
	}
	d.apply(records)
	//mutate:false TestMembersKeepTheirZonedStoresRecorded
	if own := d.own.Load(); own != nil && !slices.Equal(*own, recordsOf(d.owner.NodeID, records)) {
		return d.owner.DB.Nodes.RecordStores(ctx, d.owner.NodeID, *own)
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

// apply builds the recorded stores, and compares the configured ones with the records.
func (d *storeDirectory) apply(records []registry.StoreRecord) {
	byStore := map[string][]describedRecord{}
	for _, r := range records {
		parsed := describedRecord{StoreRecord: r}
		//mutate:false TestDamagedAndOutdatedRecordsAddNoStore
		if err := json.Unmarshal([]byte(r.Description), &parsed.storeDescription); err != nil {
			d.owner.Log.Warn("the record of a store is damaged", "store", r.Store, "node", r.NodeName, "error", err)
			//mutate:replace TestDamagedAndOutdatedRecordsAddNoStore r.Node != d.owner.NodeID => true
		} else if r.Node != d.owner.NodeID { // a store of this node is configured, or its record is outdated
			byStore[r.Store] = append(byStore[r.Store], parsed)
		}
	}
	d.reportConflicts(byStore)
	var list []*origin.Store
	built := map[builtKey]*origin.Store{}
	for _, id := range slices.Sorted(maps.Keys(byStore)) {
		r := byStore[id][0]
		r.Weight = d.sharedWeight(byStore[id])
		key := builtKey{id, r.Zone, r.Description, r.Weight}
		if built[key] = d.built[key]; built[key] == nil {
			built[key] = d.owner.recordedStore(r)
		}
		list = append(list, built[key])
	}
	d.built = built
	d.stores.SetRecorded(list)
}

// sharedWeight returns the weight of a store on nodes that lack it. A site with its own endpoint gives its store the highest
// weight, so that direct_url names this store. Such a weight must not win at other sites.
func (d *storeDirectory) sharedWeight(records []describedRecord) int {
	//mutate:replace TestWeightOfOneSiteDoesNotWinAtOthers MinFunc => MaxFunc
	weight := slices.MinFunc(records, func(a, b describedRecord) int { return a.Weight - b.Weight }).Weight
	onlyItsZone := !slices.ContainsFunc(records, func(r describedRecord) bool { return !r.InZone })
	ties := slices.ContainsFunc(d.stores.All(), func(st origin.Store) bool { return st.Weight == weight })
	//mutate:false TestWeightOfOneSiteDoesNotWinAtOthers
	if onlyItsZone && ties {
		return max(weight-1, 0)
	}
	return weight
}

// reportConflicts notes the stores that running nodes describe as other ones than this node does. The address of a server may differ
// between sites.
func (d *storeDirectory) reportConflicts(byStore map[string][]describedRecord) {
	var ids []string
	known := d.conflicts.Load()
	for _, st := range d.stores.All() {
		i := slices.IndexFunc(byStore[st.ID], func(r describedRecord) bool {
			//mutate:replace TestEachDifferenceOfARunningNodeIsAConflict r.Live => true
			//mutate:replace TestEachDifferenceOfARunningNodeIsAConflict r.Zone != st.Zone => false
			//mutate:replace TestEachDifferenceOfARunningNodeIsAConflict r.Type != st.Type => false
			//mutate:replace TestEachDifferenceOfARunningNodeIsAConflict d.owner.places[st.ID] => r.Place
			return r.Live && (r.Zone != st.Zone || r.Type != st.Type || !r.Place.MayEqual(d.owner.places[st.ID], st.Type))
		})
		if i < 0 {
			continue
		}
		if ids = append(ids, st.ID); known == nil || !slices.Contains(*known, st.ID) {
			r := byStore[st.ID][i]
			d.owner.Log.Warn("another node has a store with the same id, but with another zone, type or place",
				"store", st.ID, "zone", st.Zone, "other_node", r.NodeName, "other_zone", r.Zone)
		}
	}
	d.conflicts.Store(&ids)
}

// Conflicts returns the ids of the stores that running nodes describe differently.
func (s *Stores) Conflicts() []string {
	if s.directory == nil {
		return nil
	}
	return *s.directory.conflicts.Load()
}

// ForgetStore removes the records of a store whose nodes have stopped. Without force, no image may need data there.
func (a *Admin) ForgetStore(ctx context.Context, id string, force bool) error {
	//mutate:false TestStoreWithCopiesIsForgottenOnlyByForce
	//mutate:true TestStoreWithCopiesIsForgottenOnlyByForce
	if !force {
		if err := a.checkUnneeded(ctx, id); err != nil {
			return err
		}
	}
	return a.DB.Nodes.ForgetStore(ctx, id)
}

// checkUnneeded reads all locations, because some name no store in their metadata.
func (a *Admin) checkUnneeded(ctx context.Context, store string) (refusal error) {
	const batch = 500
	for after := int64(0); ; {
		page, err := a.DB.Inventory.LocationsAfter(ctx, after, batch)
		if err != nil {
			return err
		}
		for _, l := range page {
			after = l.ID
			if st := a.Stores().Of(l.Location); st == nil || st.ID != store {
				continue
			}
			//mutate:false TestStoreWithCopiesIsForgottenOnlyByForce
			if l.Status != string(image.PendingDelete) {
				return image.Errorf(image.Conflict, "Images have copies in the store %s: remove these copies first, or add --force.", store)
			}
			refusal = image.Errorf(image.Conflict, "The deleted image %s keeps its data in the store %s, for glimpse image restore or "+
				"for running guests: wait until api.scrub_time has passed and no guest uses the image, or add --force.", l.ImageID, store)
		}
		if len(page) < batch {
			return refusal
		}
	}
}
