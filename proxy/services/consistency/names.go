package consistency

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"

	"golang.org/x/sync/errgroup"
)

// NameProblem says that the correct data of an image does not have the id of the image as its name.
type NameProblem struct {
	What, Action string // "": there is no problem
	IsUnknown    bool   // the database knows nothing about the object that has the name
}

// findReplaced returns the images that have had several objects in a store, for example because of a repair.
func (r *run) findReplaced(st *origin.Store, images registry.ObjectOwners) map[string]bool {
	uploads, locations, several := map[string]bool{}, map[string]bool{}, map[string]bool{}
	count := func(seen map[string]bool, id string) { several[id], seen[id] = several[id] || seen[id], true }
	for _, up := range images.Uploads {
		if up.Store == st.ID {
			count(uploads, up.ImageID)
		}
	}
	for _, l := range images.Locations {
		if r.isIn(st, l.Location) {
			count(locations, l.ImageID)
		}
	}
	return several
}

// isOnOtherNode reports whether another node has the file of one of the locations. After an error, checkNames asks again.
func (r *run) isOnOtherNode(ctx context.Context, st *origin.Store, locations []registry.ImageLocation) bool {
	return st.Unshared && slices.ContainsFunc(locations, func(l registry.ImageLocation) bool {
		elsewhere, err := r.IsElsewhere(ctx, l.Location)
		return elsewhere || err != nil
	})
}

// noteFarNames notes all images with a random name in the far stores that this node can't list.
func (r *run) noteFarNames(ctx context.Context) error {
	unlisted := map[string]bool{}
	for _, st := range r.Stores.Known() {
		if _, hasNames := backends.As[backends.Publisher](st.Backend); hasNames && r.isFar(&st) && (r.failed[st.ID] || !hasList(&st)) {
			unlisted[st.ID] = true
		}
	}
	if len(unlisted) == 0 {
		return nil
	}
	for after := int64(0); ; {
		page, err := r.Registry.LocationsAfter(ctx, after, batch)
		for _, l := range page {
			after = l.ID
			_, token, _ := backends.ParseImageKey(origin.ObjectKey(l.URL))
			if st := r.Stores.Of(l.Location); token != "" && st != nil && unlisted[st.ID] && origin.IsReadable(l.Location) {
				r.noteName(st.ID, l.ImageID)
			}
		}
		if err != nil || len(page) < batch {
			return err
		}
	}
}

// noteName remembers an image for checkNames.
func (r *run) noteName(store, imageID string) {
	if len(r.names) >= maxUnused {
		r.result.Incomplete = true
		return
	}
	r.names[objectID{store, imageID}] = ""
}

// checkNames checks the images in r.names. It reports an image if the object with the image's id as its name has other data, or
// is missing.
func (r *run) checkNames(ctx context.Context) error {
	ids := slices.Collect(maps.Keys(r.names))
	found := make([]NameProblem, len(ids))
	var g errgroup.Group
	g.SetLimit(parallel)
	for i, id := range ids {
		g.Go(func() error {
			st := r.Stores.ByID(id.store)
			if st == nil { // forgotten meanwhile
				return nil
			}
			var p NameProblem
			err := r.ask(st, func() (err error) {
				p, err = r.CheckName(ctx, id.key, id.store)
				return err
			})
			if err == nil {
				found[i] = p
			} else if !r.isSilent(st, err) {
				return fmt.Errorf("store %s, image %s: %w", id.store, id.key, err)
			}
			return nil
		})
	}
	err := g.Wait()
	for i, p := range found {
		if p.What == "" {
			continue
		}
		id := ids[i]
		r.names[id] = p.Action
		row := Problem{What: p.What, Where: id.store, ImageID: id.key, Action: p.Action, IsWarning: !p.IsUnknown}
		if p.IsUnknown {
			if o, ok := r.unused[id]; ok {
				o.kind = explainedObject
				r.unused[id] = o
			}
			r.reportUnknown(row)
		} else {
			r.report(row)
		}
	}
	return err
}
