package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/image"
)

var errNoHash = errors.New(`the record has no hash to compare with: see "Missing data" in docs/repair.md`)

// FindPossibleCopies returns the unused objects of the images whose data no store confirms, by the id of the image.
// It also returns objects with an error, which says that a part of the search was not possible.
func (a *Admin) FindPossibleCopies(ctx context.Context) (map[string][]image.Location, consistency.Result, error) {
	found := map[string][]image.Location{}
	result, err := a.CheckConsistency(ctx, false, func(p consistency.Problem) {
		if p.PossibleCopy != "" {
			found[p.ImageID] = append(found[p.ImageID], image.LocationIn(p.Where, p.PossibleCopy))
		}
	})
	for _, objects := range found { // an object with the id as its name comes first, because Ironic needs that name
		slices.SortFunc(objects, func(x, y image.Location) int {
			return cmp.Or(cmp.Compare(origin.ObjectKey(x.URL), origin.ObjectKey(y.URL)), cmp.Compare(x.URL, y.URL))
		})
	}
	return found, result, err
}

// Reattach gives an image the first of the objects that has the hash in its record, and returns the store of this object.
// It removes the locations whose stores say that their objects are missing. It deletes no data.
func (a *Admin) Reattach(ctx context.Context, imageID string, objects []image.Location, dryRun bool) (string, error) {
	m, err := a.DB.Images.Get(registry.WithCurrentFacts(ctx), imageID)
	if image.KindOf(err) == image.NotFound {
		return "", errors.New("the image is deleted: run glimpse image restore first, if you need it")
	} else if err != nil {
		return "", err
	}
	missing, err := a.findMissing(ctx, m)
	if err != nil {
		return "", err
	}
	var errs []error
	for _, l := range objects {
		st := a.Stores().ByID(l.Metadata[image.StoreKey])
		info, err := a.compareObject(ctx, m, st, l)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s in the store %s: %w", origin.ObjectKey(l.URL), st.ID, err))
			continue
		}
		//mutate:false cmd/glimpse/commands.TestRestoredImagesGetTheirObjectsBack
		if dryRun {
			return st.ID, nil
		}
		l.Metadata = a.Stores().Metadata(st, backends.NewLocator(l.URL.Reveal()), nil)
		holder := ""
		if st.Unshared {
			holder = a.owner.NodeID
		}
		return st.ID, a.DB.Uploads.AttachObject(ctx, m, l, registry.Pin{Size: info.Size, Validator: info.Validator}, holder, missing)
	}
	return "", errors.Join(errs...)
}

// findMissing returns the locations without an object. It fails if the image may have its data in a place that this
// command can't see now. The unused object may then belong to another cloud with the same image.
func (a *Admin) findMissing(ctx context.Context, m image.Image) (missing []image.Location, err error) {
	for _, l := range m.Locations {
		st := a.Stores().Of(l)
		if st == nil || !origin.IsReadable(l) {
			continue
		}
		if elsewhere, err := a.Resolver.IsOnOtherNode(ctx, l); err != nil {
			return nil, err
		} else if elsewhere {
			return nil, a.ExplainOtherNode(ctx, m, st.ID)
		}
		switch _, err := st.Backend.Stat(ctx, origin.Locator(m.ID, l)); {
		case errors.Is(err, backends.ErrNotFound):
			missing = append(missing, l)
		//mutate:false cmd/glimpse/commands.TestImageInSilentStoreGetsNoOtherObject
		case err != nil && !errors.Is(err, backends.ErrUnnamedPlace):
			return nil, fmt.Errorf("the store %s may still have the data; if the store is gone for good, "+
				"remove it from the configuration: %w", st.ID, err)
		}
	}
	return missing, nil
}

// compareObject reads a whole object, and returns its version if it has the size and the hash in the record.
func (a *Admin) compareObject(
	ctx context.Context, m image.Image, st *origin.Store, l image.Location,
) (backends.Info, error) {
	algorithm, want := "md5", *cmp.Or(m.Checksum, new(""))
	if m.HashAlgo != nil && m.HashValue != nil && hashing.NewHash(*m.HashAlgo) != nil {
		algorithm, want = *m.HashAlgo, *m.HashValue
	}
	if want == "" {
		return backends.Info{}, errNoHash
	}
	at := origin.Locator(m.ID, l)
	info, err := st.Backend.Stat(ctx, at)
	if err != nil {
		return info, err
	}
	if m.Size != nil && info.Size != *m.Size {
		return info, fmt.Errorf("it has %d bytes, but the image has %d", info.Size, *m.Size)
	}
	object := origin.Resolved{Store: st, Locator: at, Object: chunk.Object{Size: info.Size, Validator: info.Validator}}
	sum := hashing.NewHash(algorithm)
	if _, err := a.Reader.ReadAll(ctx, object, sum); err != nil {
		return info, err
	}
	//mutate:false cmd/glimpse/commands.TestRestoredImagesGetTheirObjectsBack
	if !strings.EqualFold(hashing.HexSum(sum), want) {
		return info, errors.New("it has another hash than the image")
	}
	return info, nil
}
