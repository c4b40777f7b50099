package twins

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

var (
	errDamaged    = errors.New("its object is damaged there, and no store confirms another copy")
	errNoLocation = errors.New("it has no readable location")
)

// need is the data that an image must keep.
type need struct {
	imageID   string
	locations []registry.ImageLocation
	size      int64 // 0: unknown
	isActive  bool  // or deactivated
}

func (g *Guard) loadNeed(ctx context.Context, imageID string) (need, error) {
	owners, err := g.Registry.ObjectOwners(ctx, []string{imageID})
	if err != nil {
		return need{}, err
	}
	sizes, err := g.Registry.ImageSizes(ctx, []string{imageID})
	n := need{imageID: imageID, locations: owners.Locations}
	n.size, n.isActive = sizes[imageID]
	return n, err
}

// exists is also true for a deleted image that can be restored, or that a host reads.
func (n need) exists() bool { return n.isActive || len(n.locations) > 0 }

// without returns the locations that are no twins of a location.
func (n need) without(at image.Location) []registry.ImageLocation {
	return slices.DeleteFunc(slices.Clone(n.locations), func(l registry.ImageLocation) bool { return l.IsTwin(at) })
}

// isMetBy reports whether a location keeps the data of the image without an object of the given size.
func (n need) isMetBy(c comparison, size int64) bool {
	isLeaving := n.isActive && !origin.IsReadable(c.Location) // a Glance is about to delete it
	if c.ImageID != n.imageID || c.relation != different || c.size == unreadable || isLeaving {
		return false
	}
	return c.size < 0 || c.size >= cmp.Or(n.size, size) || c.isTwin && size > 0 && c.size == size
}

func (n need) isMetByAny(all []comparison, size int64) bool {
	return slices.ContainsFunc(all, func(c comparison) bool { return n.isMetBy(c, size) })
}

// checkOtherCopy is MayDelete for an object without twins. The copy that has replaced the object may be lost by now,
// for example because its store has returned to a snapshot.
func (g *Guard) checkOtherCopy(ctx context.Context, at registry.ImageLocation, n need) error {
	if !n.exists() {
		return nil
	}
	size, err := g.statInTime(ctx, at)
	if errors.Is(err, backends.ErrNotFound) { // only unfinished data is left
		return nil
	}
	if err = markOutage(err); image.KindOf(err) == image.Unavailable {
		return err
	}
	all := g.compare(ctx, comparing{at: at.Location, need: n, size: size}, n.without(at.Location))
	return g.requireCopy(at, n, size, all)
}

// requireCopy returns a doubt if the object at a location may be the last copy of its image.
func (g *Guard) requireCopy(at registry.ImageLocation, n need, size int64, all []comparison) error {
	//mutate:true TestLastCopyStaysWithoutATwin
	if !n.exists() || n.isMetByAny(all, size) {
		return nil
	}
	c := comparison{ImageLocation: at, err: errNoLocation}
	if i := slices.IndexFunc(all, func(c comparison) bool { return c.ImageID == n.imageID }); i >= 0 {
		c = all[i]
	}
	return &registry.DoubtError{ImageID: n.imageID, Store: g.Stores.NameOf(c.Location), Reason: c.err, MayBeLast: true}
}

// hasCopy reports whether the image of a twin keeps complete data without the object, which has the given size.
func (g *Guard) hasCopy(ctx context.Context, twin comparison, size int64, all []comparison) (bool, error) {
	n, err := g.loadNeed(ctx, twin.ImageID)
	if err != nil || n.isMetByAny(all, size) {
		return err == nil, err
	}
	others := g.compare(ctx, comparing{at: twin.Location, need: n, size: size}, n.without(twin.Location))
	return n.isMetByAny(others, size), nil
}

// measure is compareOne for a location that is no twin, and so another object.
func (g *Guard) measure(ctx context.Context, l registry.ImageLocation) comparison {
	var size int64
	other, err := g.openInTime(ctx, l)
	if err == nil {
		size = other.Facts().Size
		other.Close()
	} else if errors.Is(err, errors.ErrUnsupported) { // web servers tell only the size
		size, err = g.statInTime(ctx, l)
	}
	if err != nil {
		return unreached(l, err)
	}
	return g.separate(ctx, l, size)
}

// separate describes a location that is proven to be another object.
func (g *Guard) separate(ctx context.Context, l registry.ImageLocation, size int64) comparison {
	c := comparison{ImageLocation: l, relation: different, size: size, err: errIncomplete}
	pin, _, err := g.Registry.LoadPin(ctx, l.ID)
	//mutate:replace TestLastCopyStaysWithoutATwin || pin.Corrupt => || pin.Corrupt && false
	if err != nil || pin.Corrupt {
		c.size, c.err = unreadable, cmp.Or(err, errDamaged)
	}
	return c
}

func (g *Guard) statInTime(ctx context.Context, l registry.ImageLocation) (size int64, err error) {
	st := g.Stores.Of(l.Location)
	if st == nil {
		return 0, origin.ErrUnknownStore
	}
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	info, err := st.Backend.Stat(ctx, origin.Locator(l.ImageID, l.Location))
	return info.Size, err
}
