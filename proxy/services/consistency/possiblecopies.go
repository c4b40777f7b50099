package consistency

import (
	"context"
	"errors"
	"maps"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// A database from before a move names only the former place of an image. The present object then looks unused, although
// it is the only copy. The name of each object begins with the id of its image, which is the only link between them.

// locationsOfOwners returns the locations of the images that have unused objects. It omits those that a Glance is
// deleting, unless the image has no other one: a deleted image can be restored.
func (r *run) locationsOfOwners(ctx context.Context) (map[string][]registry.ImageLocation, error) {
	readable, all := map[string][]registry.ImageLocation{}, map[string][]registry.ImageLocation{}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(r.spareIn)), batch) {
		owners, err := r.Registry.ObjectOwners(ctx, ids)
		if err != nil {
			return nil, err
		}
		for _, l := range owners.Locations {
			all[l.ImageID] = append(all[l.ImageID], l)
			if origin.IsReadable(l.Location) {
				readable[l.ImageID] = append(readable[l.ImageID], l)
			}
		}
	}
	maps.Copy(all, readable)
	return all, nil
}

func (r *run) isFaulty(l registry.ImageLocation) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faulty.has(l.ID)
}

// lacksData reports whether the check has found missing or wrong data at all locations of an image.
func (r *run) lacksData(locations []registry.ImageLocation) bool {
	isSound := func(l registry.ImageLocation) bool { return !r.isFaulty(l) }
	return len(locations) > 0 && !slices.ContainsFunc(locations, isSound)
}

// confirmsData reports whether a store has shown the object of one of the locations, without a known fault.
func (r *run) confirmsData(ctx context.Context, locations []registry.ImageLocation) bool {
	return slices.ContainsFunc(locations, func(l registry.ImageLocation) bool {
		//mutate:false TestDamagedLocationConfirmsNoData
		if r.isFaulty(l) {
			return false
		}
		st := r.Stores.Of(l.Location)
		return r.present.has(l.ID) || r.canCheck(st) && r.statObject(ctx, st, l) == nil
	})
}

// reportPossibleCopy names an unused object of an image that lacks its data.
func (r *run) reportPossibleCopy(ctx context.Context, st *origin.Store, o unusedObject) {
	if _, err := st.Backend.Stat(ctx, o.at.AsOwn()); errors.Is(err, backends.ErrNotFound) {
		return
	}
	name := image.ParseObject(secret.Text(o.at.Reveal())).Key
	r.report(Problem{
		What: "no image uses an object, but it may be the only copy of an image", Where: st.ID, ImageID: o.imageID,
		Action: "keep the object " + name + ", and run glimpse db reattach", PossibleCopy: secret.Text(o.at.Reveal()),
	})
}
