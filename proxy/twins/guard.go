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
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
)

// Registry is the part of the database that this package reads.
type Registry interface {
	registry.Twins
	Holder(ctx context.Context, locationID int64) (node string, err error)
}

// Config configures a Guard.
type Config struct {
	Registry Registry
	Stores   *origin.Stores
	Origin   *origin.Source
	Remote   OpenRemote // nil: there are no other nodes
	NodeID   string
	Log      *slog.Logger
}

// Guard decides about objects with twins. Several goroutines may use it.
type Guard struct {
	Config
	waits *lru.Cache[[2]string, time.Time] // when a test object has stayed absent for lagTime, by the two places
}

// New returns a Guard.
func New(c Config) *Guard {
	waits, _ := lru.New[[2]string, time.Time](maxPairs) // fails only for a size of 0
	return &Guard{c, waits}
}

const (
	// openTime is the time after which a twin counts as unreachable.
	openTime = 10 * time.Second
	// parallelOpens lets the timeouts of absent sites pass at the same time.
	parallelOpens = 16
)

var (
	errMissing    = errors.New("its object is missing there, and no store confirms another copy")
	errIncomplete = errors.New("its object is incomplete there, and no store confirms another copy")
)

// MayDelete reports whether this node may delete the object at a location that an image has given up. With false and
// no error, the deletion is over: an image uses the object, or the object is gone. A *registry.DoubtError says that the
// deletion must wait. Without everywhere, only the locations of this image can be twins.
func (g *Guard) MayDelete(ctx context.Context, at registry.ImageLocation, everywhere bool) (bool, error) {
	twins, err := g.findTwins(ctx, at, everywhere)
	if err != nil || len(twins) == 0 {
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
	all := g.compare(ctx, object, at.Location, twins)
	//mutate:false proxy/operations.TestMovesLoseNoData
	if slices.ContainsFunc(all, func(c comparison) bool { return c.relation == same }) {
		return false, nil
	}
	for _, c := range all {
		//mutate:false TestTwinThatAnswersNeedsAProof
		if c.relation == unproven {
			return false, g.doubt(c)
		}
		//mutate:false TestUnreachableTwinNeedsAnotherCopy
		if has, err := g.hasCopy(ctx, c.ImageID, object.Facts().Size, all); !has {
			return false, cmp.Or(err, g.doubt(c))
		}
	}
	return true, nil
}

// OtherObjects returns the locations of an image that would keep their data without the object of l. It omits twins
// that can't be opened, and silent says why. The error is a *registry.DoubtError if the stores answer without a proof.
func (g *Guard) OtherObjects(
	ctx context.Context, m image.Image, l image.Location,
) (others []image.Location, silent, err error) {
	var twins []registry.ImageLocation
	for _, o := range m.Locations {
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
	case origin.LacksFile(err), errors.Is(err, ErrNoNode) && st.Unshared:
		return m.Locations, nil, nil
	case errors.Is(err, errors.ErrUnsupported):
		return nil, nil, g.doubt(comparison{ImageLocation: twins[0], err: err})
	case err != nil:
		return nil, nil, origin.Unavailable(err)
	}
	defer object.Close()
	for _, c := range g.compare(ctx, object, l, twins) {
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
	ctx context.Context, at registry.ImageLocation, everywhere bool,
) (all []registry.ImageLocation, err error) {
	if everywhere {
		all, err = g.Registry.Twins(ctx, at.Location)
	} else {
		all, err = g.locationsOf(ctx, at.ImageID)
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

func (g *Guard) locationsOf(ctx context.Context, imageID string) ([]registry.ImageLocation, error) {
	owners, err := g.Registry.ObjectOwners(ctx, []string{imageID})
	return owners.Locations, err
}

// relation is what the stores say about an object and its twin.
type relation int

const (
	unproven    relation = iota // the twin may be readable, and may be the object
	unreachable                 // the twin is missing, or its store does not answer
	same
	different
)

type comparison struct {
	registry.ImageLocation
	relation relation
	size     int64
	err      error // why the twin may be no copy of its own
}

func (g *Guard) doubt(c comparison) error {
	return &registry.DoubtError{ImageID: c.ImageID, Store: g.Stores.NameOf(c.Location), Reason: c.err}
}

// compare compares the object at a location with each twin.
func (g *Guard) compare(
	ctx context.Context, object Copy, at image.Location, twins []registry.ImageLocation,
) []comparison {
	all := make([]comparison, len(twins))
	shared := sharedCopy{object, make(chan struct{}, 1)}
	var running errgroup.Group
	running.SetLimit(parallelOpens)
	for i, l := range twins {
		if all[i] = (comparison{ImageLocation: l, relation: same}); !l.MayShareObject(at) {
			running.Go(func() error { all[i] = g.compareOne(ctx, shared, l); return nil })
		}
	}
	_ = running.Wait() // the comparisons contain the errors
	return all
}

func (g *Guard) compareOne(ctx context.Context, object Copy, l registry.ImageLocation) comparison {
	twin, err := g.openInTime(ctx, l)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return comparison{l, unproven, 0, err}
	case errors.Is(err, backends.ErrNotFound):
		return comparison{l, unreachable, 0, errMissing}
	case err != nil:
		return comparison{l, unreachable, 0, markOutage(err)}
	}
	defer twin.Close()
	switch isSame, err := g.isSame(ctx, object, twin); {
	case err != nil:
		return comparison{l, unproven, 0, markOutage(err)}
	case isSame:
		return comparison{l, same, 0, nil}
	}
	return comparison{l, different, twin.Facts().Size, errIncomplete}
}

func (g *Guard) openInTime(ctx context.Context, l registry.ImageLocation) (Copy, error) {
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	return g.open(ctx, l)
}

func markOutage(err error) error {
	if errors.Is(err, backends.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		return origin.Unavailable(err)
	}
	return err
}

// hasCopy reports whether an image keeps complete data without the object, which has the given size.
func (g *Guard) hasCopy(ctx context.Context, imageID string, size int64, twins []comparison) (bool, error) {
	if size > 0 && slices.ContainsFunc(twins, func(c comparison) bool {
		return c.ImageID == imageID && c.relation == different && c.size == size && origin.IsReadable(c.Location)
	}) {
		return true, nil
	}
	locations, err := g.locationsOf(ctx, imageID)
	if err != nil {
		return false, err
	}
	sizes, err := g.Registry.ImageSizes(ctx, []string{imageID})
	if err != nil {
		return false, err
	}
	recorded, isLive := sizes[imageID]
	isComplete := func(n int64) bool { return n != unreadable && (n < 0 || n >= cmp.Or(recorded, size)) }
	return slices.ContainsFunc(locations, func(l registry.ImageLocation) bool {
		if isLive && !origin.IsReadable(l.Location) { // a Glance is about to delete it
			return false
		}
		if l.IsTwin(twins[0].Location) {
			i := slices.IndexFunc(twins, func(c comparison) bool { return c.ID == l.ID })
			return i >= 0 && twins[i].relation == different && isComplete(twins[i].size)
		}
		other, err := g.openInTime(ctx, l)
		if err != nil {
			return false
		}
		defer other.Close()
		return isComplete(other.Facts().Size)
	}), nil
}
