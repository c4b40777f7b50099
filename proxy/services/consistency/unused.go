package consistency

import (
	"context"
	"errors"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

type unusedObject struct {
	at          backends.Locator
	imageID     string
	imageExists bool
	kind        objectKind

	hasTwin, hasTwinElsewhere bool // the second one: in another image
}

// objectKind names the writer of an unused object.
type objectKind int

const (
	ownObject       objectKind = iota // an upload in the database
	uncertainObject                   // a Glimpse, which may belong to another cluster
	unknownObject                     // anybody: the object has the id of an image as its name
	// explainedObject is a mirror of a used object, has an open upload or deletion, or is reported for its name.
	// It matters only as a possible copy of missing data.
	explainedObject
	objectKinds
)

// classifyObject returns the kind of an unused object. written says that an upload in the database had its key.
func classifyObject(hasToken, written, imageExists bool) objectKind {
	switch {
	// Another cluster can have images with the same ids, but never the same token.
	//mutate:true TestUncertainObjectsAreNotDeleted
	case hasToken && written:
		return ownObject
	case hasToken || written && !imageExists:
		return uncertainObject
	}
	return unknownObject
}

func (r *run) noteUnused(id objectID, o unusedObject) {
	if r.kept[o.kind] >= maxUnused {
		r.result.Incomplete = r.result.Incomplete || o.kind != explainedObject
		return
	}
	r.kept[o.kind]++
	r.unused[id], r.spareIn[o.imageID] = o, id.store
}

// markUsed removes the object of a location from the unused ones. It can belong to another image.
func (r *run) markUsed(stores []origin.Store, l registry.ImageLocation) {
	if len(r.unused) == 0 {
		return
	}
	key := origin.ObjectKey(l.URL)
	for i := range stores {
		id := objectID{stores[i].ID, key}
		o, ok := r.unused[id]
		switch at := image.LocationIn(id.store, secret.Text(o.at.Reveal())); {
		case ok && l.MayShareObject(at):
			delete(r.unused, id)
		case ok && l.IsTwin(at):
			o.hasTwin, o.hasTwinElsewhere = true, o.hasTwinElsewhere || l.ImageID != o.imageID
			r.unused[id] = o
		}
	}
}

func hasTwin(locations []registry.ImageLocation, at backends.Locator) bool {
	object := image.Location{URL: secret.Text(at.Reveal())}
	return slices.ContainsFunc(locations, func(l registry.ImageLocation) bool { return l.IsTwin(object) })
}

// reportUnused reports the unused objects that still exist.
func (r *run) reportUnused(ctx context.Context) error {
	locations, err := r.locationsOfOwners(ctx)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for id, o := range r.unused {
		st, needed := r.Stores.ByID(id.store), locations[o.imageID]
		switch {
		//mutate:false TestUnusedObjectMayBeTheOnlyCopy
		case r.lacksData(needed):
			g.Go(func() error { r.reportPossibleCopy(ctx, st, o); return nil })
		case o.kind != explainedObject:
			g.Go(func() error { return r.reportObject(ctx, st, o, needed) })
		}
	}
	return g.Wait()
}

// reportObject reports an unused object. needed are the locations of the image after which the object is named.
func (r *run) reportObject(
	ctx context.Context, st *origin.Store, o unusedObject, needed []registry.ImageLocation,
) error {
	at := secret.Text(o.at.Reveal())
	if o.kind == unknownObject { // a Glance or a running upload may be about to add its location
		if use, err := r.Registry.NameUse(ctx, o.imageID, image.LocationIn(st.ID, at)); err != nil || use.User > registry.NameResting {
			return err
		}
	}
	if _, err := st.Backend.Stat(ctx, o.at.AsOwn()); errors.Is(err, backends.ErrNotFound) {
		return nil
	}
	// After a move, a restored image can have all its locations in a retired store, which can give no proof.
	hasStore := func(l registry.ImageLocation) bool { return r.Stores.Of(l.Location) != nil }
	isRetired := len(needed) > 0 && !slices.ContainsFunc(needed, hasStore)
	if o.hasTwin && !isRetired { // without a proof, no advice is safe; the check of the twin reports its own faults
		object := registry.ImageLocation{ImageID: o.imageID, Location: image.LocationIn(st.ID, at)}
		//mutate:replace proxy/images/operations.TestObjectUnderAnotherNameIsNotCalledUnused !may => !may && false
		if may, _ := r.MayDelete(registry.WithBulkDeletion(ctx), object, o.hasTwinElsewhere); !may {
			return ctx.Err()
		}
	}
	p := Problem{What: "no image uses an object", Where: st.ID, ImageID: o.imageID, Action: "glimpse db check --delete-unused"}
	if o.kind != ownObject {
		p.What += ", but another service may have written it"
	}
	mayLackRecord := r.RecordsAreGone || !o.imageExists && !r.usedStores[st.ID]
	switch {
	//mutate:false TestUnusedObjectMayBeTheOnlyCopy
	case len(needed) > 0 && !r.confirmsData(ctx, needed):
		p.Action = "keep the object " + image.ParseObject(at).Key + ": this node can't confirm other data of the image. " +
			"If that data is gone, run glimpse db reattach"
		p.PossibleCopy = at
	// A database without records knows nothing about the owners of objects.
	//mutate:false TestDatabaseWithoutRecordsAdvisesNoDeletion
	case o.kind != ownObject && mayLackRecord && !backends.KeepsData(st.Backend):
		p.Action = `keep the object: the database may lack its record; see "An empty database" in docs/backup.md`
	//mutate:replace TestCheckReportsUnusedObjectsOfImages != ownObject => == uncertainObject
	case o.kind != ownObject:
		object := "the object"
		if name := image.ParseObject(at).Key; name != o.imageID { // the id may be the name of the image's only copy
			object += " " + name
		}
		p.Action = "delete " + object + ", unless a Glance or another cluster uses it"
		if o.kind == unknownObject && o.imageExists { // a location may reach the object by another path, such as a symbolic link
			p.Action = "move " + object + " aside, unless a Glance or another cluster uses it"
		}
		//mutate:false TestTrialAdvisesNoDeletion
		if backends.KeepsData(st.Backend) {
			p.Action = "none: this is a trial, and the original may use the object"
		}
	case r.DeleteUnused:
		if err := r.Registry.AddOrphan(ctx, o.imageID, st.ID, r.NodeID, at); err != nil {
			return err
		}
		p.Action = "none: the reaper deletes it, within a day"
	}
	if o.kind == unknownObject {
		r.reportUnknown(p)
	} else {
		r.report(p)
	}
	return nil
}
