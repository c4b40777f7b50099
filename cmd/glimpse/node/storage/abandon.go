package storage

import (
	"context"
	"maps"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/parallel"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// LostCopy is an image with a location in a store that is lost.
type LostCopy struct {
	Image    image.Image // of a deleted image that keeps its data: only the id, the locations and the status pending_delete
	HasOther bool        // another store has confirmed its copy
	Err      error       // the location stays for now
}

// AbandonStore removes the locations in a lost store from the images that have another copy. It sends no request to this store,
// and leaves no permission to delete data there. It can be repeated.
func (a *Admin) AbandonStore(ctx context.Context, store string, dryRun bool, report func(LostCopy)) error {
	//mutate:false TestStoreInUseIsNotAbandoned
	if err := a.checkLost(ctx, store); err != nil {
		return err
	}
	if !dryRun && !a.owner.Config.IsClustered() { // a single node sends no heartbeats with its stores
		r, err := a.ask(ctx, question{Store: store}, false)
		if err != nil {
			return err
		}
		//mutate:false cmd/glimpse/commands.TestStoreOfSingleNodeIsNotAbandoned
		if users := r.nodesWith(func(one answer) bool { return !one.LacksStore }); len(users) > 0 {
			return image.Errorf(image.Conflict, "The node %s runs with the store %s in its configuration.",
				a.nameNodes(ctx, r, users), store)
		}
	}
	ids, err := a.findImagesOfLost(ctx, store)
	if err != nil {
		return err
	}
	found := make([]*LostCopy, len(ids)) // nil: the record could not be read
	err = parallel.RunJobs(ctx, make([]parallel.Job, len(ids)), func(ctx context.Context, i int) error {
		m, err := a.loadWithData(ctx, ids[i])
		if found[i] = nil; err != nil {
			return err
		}
		found[i] = new(a.abandonCopy(ctx, m, store, dryRun))
		return found[i].Err
	}, func(i int, err error) error {
		if found[i] == nil {
			return err
		}
		report(*found[i])
		return nil
	})
	if err != nil {
		return err
	}
	//mutate:false TestAbandonedStoreLeavesNoWorkForReapers
	if dryRun {
		return nil
	}
	// A node that deletes an image adds uploads for the locations in its cached record, as long as the node knows the store.
	if err := pause.For(ctx, min(a.owner.Config.Registry.MaxStaleness, directoryInterval)); err != nil {
		return err
	}
	return a.DB.Deletions.AbandonUploads(ctx, store)
}

// checkLost refuses a store that a node still uses.
func (a *Admin) checkLost(ctx context.Context, store string) error {
	if store == "" {
		return image.Errorf(image.Invalid, "The id of the store is empty.")
	}
	if a.owner.Config.Stores[store] != nil {
		return image.Errorf(image.Conflict, "The configuration has the store %s: remove it on all nodes, and restart them.", store)
	}
	nodes, err := a.DB.Nodes.LiveNodes(ctx)
	if i := slices.IndexFunc(nodes, func(n registry.NodeRow) bool { return slices.Contains(n.Stores, store) }); i >= 0 {
		return image.Errorf(image.Conflict, "The node %s runs with the store %s in its configuration.", nodes[i].Name, store)
	}
	return err
}

// isInLost reports whether a location is in a store. After ForgetStore, only the metadata of the location tell.
func (a *Admin) isInLost(l image.Location, store string) bool {
	isNamed := l.Metadata[image.StoreKey] == store
	st := a.Stores().Of(l)
	if st == nil || a.Stores().ByID(store) == nil { // another store can have the same path
		return isNamed
	}
	return st.ID == store && (isNamed || st.Owns != nil && st.Owns(backends.NewLocator(l.URL.Reveal())))
}

func (a *Admin) findImagesOfLost(ctx context.Context, store string) ([]string, error) {
	const batch = 500
	ids := map[string]bool{}
	for after := int64(0); ; {
		page, err := a.DB.Inventory.LocationsAfter(ctx, after, batch)
		if err != nil || len(page) == 0 {
			return slices.Sorted(maps.Keys(ids)), err
		}
		for _, l := range page {
			after = l.ID
			if a.isInLost(l.Location, store) {
				ids[l.ImageID] = true
			}
		}
	}
}

// loadWithData also returns a deleted image. Its restore would bring the lost location back, and its end would delete the data.
func (a *Admin) loadWithData(ctx context.Context, id string) (image.Image, error) {
	m, err := a.DB.Images.Get(ctx, id)
	if image.KindOf(err) != image.NotFound {
		return m, err
	}
	m = image.Image{ID: id, Status: image.PendingDelete}
	owners, err := a.DB.Inventory.ObjectOwners(ctx, []string{id})
	for _, l := range owners.Locations {
		l.Status = string(image.Active) // so that FindOtherCopy asks its store
		m.Locations = append(m.Locations, l.Location)
	}
	return m, err
}

func (a *Admin) abandonCopy(ctx context.Context, m image.Image, store string, dryRun bool) LostCopy {
	var lost, others []image.Location
	for _, l := range m.Locations {
		if a.isInLost(l, store) {
			lost = append(lost, l)
		} else {
			others = append(others, l)
		}
	}
	rest := m
	rest.Locations = others
	good, err := a.Resolver.FindOtherCopy(ctx, rest, image.Location{})
	if good != 0 && !dryRun {
		err = a.DB.Deletions.AbandonLocations(ctx, m.ID, store, lost, good)
	}
	return LostCopy{Image: m, HasOther: good != 0, Err: err}
}
