package twins

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Facts describe an open Copy. They travel between nodes.
type Facts struct {
	backends.Identity
	Size int64 `json:"size"` // -1: unknown; or unreadable
}

// unreadable is the size of an object that exists only in part.
const unreadable = -2

// Copy is the object at a location. Only one goroutine may use it.
type Copy interface {
	Facts() Facts
	// Mark writes a test object beside the data, unless the copy has one, and returns its name.
	Mark(ctx context.Context) (name string, err error)
	// Sees reports whether a test object is beside the data.
	Sees(ctx context.Context, name string) (bool, error)
	// Close removes the test object.
	Close()
}

// OpenRemote opens a copy on another node: on the holder of a file, or else on a node with the store ("": unknown).
// errors.ErrUnsupported says that the nodes can't identify the object, and ErrNoNode that none of them has answered.
type OpenRemote func(ctx context.Context, l registry.ImageLocation, store, holder string) (Copy, error)

// ErrNoNode is also backends.ErrUnavailable.
var ErrNoNode = fmt.Errorf("%w: no running node reaches the object", backends.ErrUnavailable)

var errReadOnly = errors.New("the store takes no test object")

const (
	testPrefix = "glimpse-test-"
	// removeTime limits the removal of a test object.
	removeTime = 10 * time.Second
)

var testName = regexp.MustCompile("^" + testPrefix + "[A-Z2-7]{26,64}$")

// open opens a location where a download would read it.
func (g *Guard) open(ctx context.Context, l registry.ImageLocation) (Copy, error) {
	c, err := g.OpenHere(ctx, l)
	if !errors.Is(err, ErrNoNode) {
		return c, err
	}
	st, store, holder := g.Stores.Of(l.Location), l.Metadata[image.StoreKey], ""
	if st != nil {
		if store = st.ID; st.Unshared {
			if holder, err = g.Registry.Holder(ctx, l.ID); err != nil {
				return nil, err
			}
		}
	}
	if err = ErrNoNode; g.Remote != nil {
		c, err = g.Remote(ctx, l, store, holder)
	}
	isConfigured := st != nil && !st.Recorded && !st.Unshared
	if isConfigured && (errors.Is(err, ErrNoNode) || errors.Is(err, errors.ErrUnsupported)) {
		if own, ownErr := g.openIn(ctx, st, origin.Locator(l.ImageID, l.Location)); ownErr == nil {
			return own, nil
		}
	}
	return c, err
}

// OpenHere opens a location with the configuration of this node. It returns ErrNoNode if other nodes answer for it.
func (g *Guard) OpenHere(ctx context.Context, l registry.ImageLocation) (Copy, error) {
	switch near, err := g.Resolver.IsNear(ctx, l.Location); {
	case err != nil:
		return nil, err
	case !near:
		return nil, ErrNoNode
	}
	st := g.Stores.Of(l.Location)
	c, err := g.openIn(ctx, st, origin.Locator(l.ImageID, l.Location))
	if st.Unshared && g.Remote != nil && origin.LacksFile(err) { // a Glance notes no holder
		return nil, ErrNoNode
	}
	return c, err
}

// openIn returns errors.ErrUnsupported for an object that can be read, but not identified.
func (g *Guard) openIn(ctx context.Context, st *origin.Store, at backends.Locator) (Copy, error) {
	driver, ok := backends.As[backends.Identifier](st.Backend)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	// Stat has retries and a circuit breaker. After other errors, parts of the object can still exist.
	info, statErr := st.Backend.Stat(ctx, at)
	if errors.Is(statErr, backends.ErrCircuitOpen) {
		return nil, statErr
	}
	id, containers, err := driver.Identify(ctx, at)
	switch {
	case err != nil && statErr == nil:
		return nil, fmt.Errorf("%w: %s", errors.ErrUnsupported, err.Error())
	case err != nil:
		return nil, err
	case statErr != nil:
		info.Size = unreadable
	}
	id.Place = g.NodeID + " " + st.ID + " " + id.Place
	return &localCopy{guard: g, store: st, facts: Facts{id, info.Size}, containers: containers}, nil
}

type localCopy struct {
	guard      *Guard
	store      *origin.Store
	facts      Facts
	containers []backends.Container
	mark       string // "": Mark was not called
	markErr    error
}

func (c *localCopy) Facts() Facts { return c.facts }

func (c *localCopy) Mark(ctx context.Context) (string, error) {
	//mutate:false TestReadOnlyStoresGetNoTestObject
	if c.store.ReadOnly {
		return "", errReadOnly
	}
	if c.mark == "" {
		c.mark = testPrefix + rand.Text()
		for _, run := range c.containers {
			c.markErr = errors.Join(c.markErr, run(ctx, backends.WriteTest, c.mark))
		}
	}
	return c.mark, c.markErr
}

func (c *localCopy) Sees(ctx context.Context, name string) (bool, error) {
	if !testName.MatchString(name) || len(c.containers) == 0 {
		return false, errors.ErrUnsupported
	}
	for _, run := range c.containers {
		if err := run(ctx, backends.FindTest, name); !errors.Is(err, backends.ErrNotFound) {
			return err == nil, err
		}
	}
	return false, nil
}

func (c *localCopy) Close() {
	if c.mark == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), removeTime)
	defer cancel()
	for _, run := range c.containers { // a failed write may have created the object, too
		if err := run(ctx, backends.RemoveTest, c.mark); err != nil && c.markErr == nil {
			c.guard.Log.Warn("a test object could not be removed", "store", c.store.ID, "key", c.mark, "error", err)
		}
	}
}

// sharedCopy lets the comparisons with several twins take turns. All of them end with the same context.
type sharedCopy struct {
	Copy
	turn chan struct{}
}

func (c sharedCopy) Mark(ctx context.Context) (string, error) {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	return c.Copy.Mark(ctx)
}

func (c sharedCopy) Sees(ctx context.Context, name string) (bool, error) {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	return c.Copy.Sees(ctx, name)
}
