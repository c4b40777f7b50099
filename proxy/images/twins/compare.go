package twins

import (
	"context"
	"errors"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

const (
	// openTime is the time after which a location counts as unreachable.
	openTime = 10 * time.Second
	// When an image has a proven copy, its silent twins get only this further time before a deletion. A twin that
	// answers can still turn out to be the object.
	deletionPatience = 4 * time.Second
	// removalPatience is the same before the removal of a location. The deletion that follows has its own proof.
	removalPatience = time.Second
	// parallelOpens lets the timeouts of absent sites pass at the same time.
	parallelOpens = 16
)

var (
	errMissing    = errors.New("its object is missing there, and no store confirms another copy")
	errIncomplete = errors.New("its object is incomplete there, and no store confirms another copy")
)

// relation is the answer of the stores about an object and another location.
type relation int

const (
	unproven    relation = iota // the twin may be readable, and may be the object
	unreachable                 // the location's object is missing, or its store does not answer
	same
	different
)

type comparison struct {
	registry.ImageLocation
	relation relation
	isTwin   bool
	size     int64
	err      error // why the location may be no copy of its own
}

// comparing describes the object that may go.
type comparing struct {
	at       image.Location
	object   Copy // nil: it has no twins
	size     int64
	need     need // of its image
	patience time.Duration
}

// compare compares an object with each location. One proven copy of its image ends the wait for the others.
func (g *Guard) compare(ctx context.Context, q comparing, locations []registry.ImageLocation) []comparison {
	measuring, endMeasuring := context.WithCancel(ctx)
	defer endMeasuring()
	opening, endOpening := context.WithCancel(ctx)
	defer endOpening()
	countdown := time.AfterFunc(time.Hour, endOpening)
	defer countdown.Stop()
	noteCopy := sync.OnceFunc(func() {
		endMeasuring()
		countdown.Reset(q.patience)
	})
	all := make([]comparison, len(locations))
	shared := sharedCopy{q.object, make(chan struct{}, 1)}
	var running errgroup.Group
	running.SetLimit(parallelOpens)
	for i, l := range locations {
		running.Go(func() error {
			switch {
			case !l.IsTwin(q.at):
				all[i] = g.measure(measuring, l)
			case l.MayShareObject(q.at):
				all[i] = comparison{ImageLocation: l, relation: same}
			//mutate:replace TestProvenCopyShortensOnlyTheWaitForItsImage l.ImageID == q.need.imageID => true
			case l.ImageID == q.need.imageID:
				all[i] = g.compareOne(ctx, opening, shared, l)
			default:
				all[i] = g.compareOne(ctx, ctx, shared, l)
			}
			all[i].isTwin = l.IsTwin(q.at)
			if q.need.isMetBy(all[i], q.size) {
				noteCopy()
			}
			return nil
		})
	}
	_ = running.Wait() // the comparisons contain the errors
	return all
}

// compareOne compares an object with a twin. The end of opening does not end the comparison with an open twin.
func (g *Guard) compareOne(ctx, opening context.Context, object Copy, l registry.ImageLocation) comparison {
	twin, err := g.openInTime(opening, l)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return comparison{ImageLocation: l, relation: unproven, err: err}
	case err != nil:
		return unreached(l, err)
	}
	defer twin.Close()
	switch isSame, err := g.isSame(ctx, object, twin); {
	case err != nil:
		return comparison{ImageLocation: l, relation: unproven, err: markOutage(err)}
	case isSame:
		return comparison{ImageLocation: l, relation: same}
	}
	return g.separate(ctx, l, twin.Facts().Size)
}

func unreached(l registry.ImageLocation, err error) comparison {
	if errors.Is(err, backends.ErrNotFound) {
		err = errMissing
	}
	return comparison{ImageLocation: l, relation: unreachable, err: markOutage(err)}
}

func (g *Guard) openInTime(ctx context.Context, l registry.ImageLocation) (Copy, error) {
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	return g.open(ctx, l)
}

func markOutage(err error) error {
	isLate := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	if isLate || errors.Is(err, backends.ErrUnavailable) {
		return origin.Unavailable(err)
	}
	return err
}
