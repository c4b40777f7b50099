package twins

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
)

// Registry is the part of the database that this package reads.
type Registry interface {
	registry.Twins
	Holder(ctx context.Context, locationID int64) (node string, err error)
	LoadPin(ctx context.Context, locationID int64) (p registry.Pin, ok bool, err error)
}

// Config configures a Guard.
type Config struct {
	Registry Registry
	Stores   *origin.Stores
	Resolver *origin.Resolver
	Remote   OpenRemote // nil: there are no other nodes
	NodeID   string
	Log      *slog.Logger
}

// Guard decides about objects that an image may still need. Several goroutines may use it.
type Guard struct {
	Config
	waits *lru.Cache[[2]string, time.Time] // when a test object has stayed absent for lagTime, by the two places
}

// New returns a Guard.
func New(c Config) *Guard {
	waits, _ := lru.New[[2]string, time.Time](maxPairs) // fails only for a size of 0
	return &Guard{c, waits}
}

// MayDelete reports whether this node may delete the object at a location that an image has given up. With false and
// no error, the deletion is over: an image uses the object, or the object is gone. A *registry.DoubtError says that the
// deletion must wait. Without everywhere, only the locations of this image can be twins.
func (g *Guard) MayDelete(ctx context.Context, at registry.ImageLocation, everywhere bool) (bool, error) {
	own, err := g.loadNeed(ctx, at.ImageID)
	if err != nil {
		return false, err
	}
	twins, err := g.findTwins(ctx, at, own, everywhere)
	if err != nil {
		return false, err
	}
	if len(twins) == 0 {
		err = g.checkOtherCopy(ctx, at, own)
		return err == nil, err
	}
	// No two uploads have one token. A twin with a token is the object itself, or a mirror that may follow it.
	//mutate:false TestMirrorOfObjectWithTokenStays
	if _, token, _ := backends.ParseImageKey(origin.ObjectKey(at.URL)); token != "" {
		return false, nil
	}
	st := g.Stores.Of(at.Location)
	if st == nil {
		return false, origin.ErrUnknownStore
	}
	object, err := g.openIn(ctx, st, origin.Locator(at.ImageID, at.Location))
	if errors.Is(err, backends.ErrNotFound) {
		// Ceph must finish an interrupted removal. In Swift, a twin can use the segments of a missing object.
		return st.Traits.FSIDKey != "", nil
	} else if err != nil {
		return false, err
	}
	defer object.Close()
	size := object.Facts().Size
	q := comparing{at: at.Location, object: object, size: size, need: own, patience: deletionPatience}
	all := g.compare(ctx, q, append(twins, own.without(at.Location)...))
	//mutate:false proxy/images/operations.TestMovesLoseNoData
	if slices.ContainsFunc(all, func(c comparison) bool { return c.relation == same }) {
		return false, nil
	}
	for _, c := range all[:len(twins)] {
		//mutate:false TestTwinThatAnswersNeedsAProof
		if c.relation == unproven {
			return false, g.doubt(c)
		}
		has := c.ImageID == own.imageID && own.isMetByAny(all, size)
		if c.ImageID != own.imageID {
			has, err = g.hasCopy(ctx, c, size, all)
		}
		//mutate:false TestUnreachableTwinNeedsAnotherCopy
		if !has {
			return false, cmp.Or(err, g.doubt(c))
		}
	}
	err = g.requireCopy(at, own, size, all)
	return err == nil, err
}

// OtherObjects returns the locations of an image that would keep their data without the object of l. It omits twins
// that can't be opened, and silent says why. The error is a *registry.DoubtError if the stores answer without a proof.
func (g *Guard) OtherObjects(
	ctx context.Context, m image.Image, l image.Location,
) (others []image.Location, silent, err error) {
	var twins []registry.ImageLocation
	own := need{imageID: m.ID, isActive: true}
	if m.Size != nil {
		own.size = *m.Size
	}
	for _, o := range m.Locations {
		own.locations = append(own.locations, registry.ImageLocation{ImageID: m.ID, Location: o})
		if o.ID != l.ID && o.IsTwin(l) {
			twins = append(twins, registry.ImageLocation{ImageID: m.ID, Location: o})
		} else {
			others = append(others, o)
		}
	}
	st := g.Stores.Of(l)
	if len(twins) == 0 || st.Backend.Caps().ReadOnly || backends.KeepsData(st.Backend) {
		return m.Locations, nil, nil
	}
	object, err := g.open(ctx, registry.ImageLocation{ImageID: m.ID, Location: l})
	switch {
	// The location of a stopped node's file can go. That node needs its own proof before it deletes the file.
	//mutate:replace TestOnlyFileOfStoppedNodeLeavesWithoutAProof && st.Unshared =>
	case origin.LacksFile(err), errors.Is(err, ErrNoNode) && st.Unshared:
		return m.Locations, nil, nil
	case errors.Is(err, errors.ErrUnsupported):
		return nil, nil, g.doubt(comparison{ImageLocation: twins[0], err: err})
	case err != nil:
		return nil, nil, origin.Unavailable(err)
	}
	defer object.Close()
	q := comparing{at: l, object: object, size: object.Facts().Size, need: own, patience: removalPatience}
	for _, c := range g.compare(ctx, q, append(twins, own.without(l)...))[:len(twins)] {
		switch {
		case c.relation == different:
			others = append(others, c.Location)
		case c.relation == unproven:
			return nil, nil, g.doubt(c)
		case image.KindOf(c.err) == image.Unavailable:
			silent = c.err
		}
	}
	return others, silent, nil
}

// findTwins omits the locations that anybody can add to block the deletions of others.
func (g *Guard) findTwins(
	ctx context.Context, at registry.ImageLocation, own need, everywhere bool,
) (all []registry.ImageLocation, err error) {
	if everywhere {
		all, err = g.Registry.Twins(ctx, at.Location)
	} else {
		all = slices.Clone(own.locations)
	}
	all = slices.DeleteFunc(all, func(l registry.ImageLocation) bool {
		isStored := origin.Locator(l.ImageID, l.Location).IsOwn() || g.Stores.Owner(l.URL) != nil
		counts := isStored || strings.EqualFold(l.ImageID, at.ImageID) || l.MayShareObject(at.Location)
		return !l.IsTwin(at.Location) || !counts && !g.isServed(ctx, l)
	})
	return all, cmp.Or(err, ctx.Err())
}

// isServed reports whether a store opens a location that it does not own, such as one with a former fsid. A
// silent store may open it later.
func (g *Guard) isServed(ctx context.Context, l registry.ImageLocation) bool {
	if !image.IsWithoutSecret(l.URL) { // the login of a user
		return false
	}
	c, err := g.openInTime(ctx, l)
	if err == nil {
		c.Close()
	}
	return err == nil || g.Stores.Of(l.Location) != nil && image.KindOf(markOutage(err)) == image.Unavailable
}

func (g *Guard) doubt(c comparison) error {
	return &registry.DoubtError{ImageID: c.ImageID, Store: g.Stores.NameOf(c.Location), Reason: c.err}
}
