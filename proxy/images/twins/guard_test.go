package twins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

const imageID = "11111111-2222-3333-4444-555555555555"

// view is a store with one object. Views of one place share their test objects.
type view struct {
	backends.Store
	tests    *sync.Map // the time of each write
	id       backends.Identity
	size     int64
	lag      time.Duration
	err      error // of all reads
	writeErr error
	readOnly bool
	delay    time.Duration // of Stat
}

func (v *view) Caps() backends.Caps { return backends.Caps{} }

func (v *view) Stat(ctx context.Context, _ backends.Locator) (backends.Info, error) {
	if v.delay > 0 && pause.For(ctx, v.delay) != nil {
		return backends.Info{}, ctx.Err()
	}
	return backends.Info{Size: v.size}, v.err
}

func (v *view) Identify(ctx context.Context, _ backends.Locator) (backends.Identity, []backends.Container, error) {
	return v.id, []backends.Container{v.run}, cmp.Or(ctx.Err(), v.err)
}

func (v *view) run(_ context.Context, step backends.TestStep, name string) error {
	switch written, ok := v.tests.Load(name); {
	case step == backends.WriteTest && v.writeErr != nil:
		return v.writeErr
	case step == backends.WriteTest:
		v.tests.Store(name, time.Now())
	case step == backends.RemoveTest:
		v.tests.Delete(name)
	case !ok || time.Since(written.(time.Time)) < v.lag:
		return backends.ErrNotFound
	}
	return nil
}

// cloud deletes an object in the store old.
type cloud struct {
	t                *testing.T
	db               *sqltest.Store
	old, twin, third *view
	key              string
	guard            *Guard
}

func newCloud(t *testing.T, key string, stores ...string) *cloud {
	c := &cloud{t: t, db: sqltest.New(t, 0), key: key}
	for _, v := range []**view{&c.old, &c.twin, &c.third} {
		*v = &view{tests: &sync.Map{}, size: 5}
	}
	c.guard = New(Config{Registry: c.db, Log: slog.New(slog.DiscardHandler)})
	c.addImage(imageID, stores...)
	return c
}

// randomName follows the id of a store whose copy is no twin.
const randomName = " -0123456789abcdef0123456789abcdef"

func (c *cloud) location(store string) image.Location {
	store, token, _ := strings.Cut(store, " ")
	l := image.LocationIn(store, secret.Text("s3://a:b@"+store+"/images/"+c.key+token))
	l.Status = string(image.Active)
	return l
}

func (c *cloud) addImage(id string, stores ...string) {
	m := image.Image{ID: id, Status: image.Active, Visibility: image.Private, Size: new(int64(5))}
	for _, store := range stores {
		m.Locations = append(m.Locations, c.location(store))
	}
	_, err := c.db.Create(c.t.Context(), m)
	testkit.Must(c.t, err)
}

func (c *cloud) openStores() {
	var list []origin.Store
	for id, v := range map[string]*view{"old": c.old, "twin": c.twin, "third": c.third} {
		owns := func(at backends.Locator) bool { return strings.Contains(at.Reveal(), "@"+id+"/") }
		list = append(list, origin.Store{ID: id, Backend: v, ReadOnly: v.readOnly, Owns: owns})
	}
	stores, err := origin.NewStores(list, "", false)
	testkit.Must(c.t, err)
	c.guard.Stores, c.guard.Resolver = stores, origin.New(origin.Config{Stores: stores}).Resolver
}

// expect returns the duration of the decision.
func (c *cloud) expect(want string) time.Duration {
	c.t.Helper()
	c.openStores()
	began := time.Now()
	at := registry.ImageLocation{ImageID: imageID, Location: c.location("old")}
	may, err := c.guard.MayDelete(c.t.Context(), at, true)
	got := map[bool]string{true: "delete", false: "end"}[may]
	if errors.As(err, new(*registry.DoubtError)) && !may {
		got, err = "doubt", nil
	}
	if got != want || err != nil {
		c.t.Errorf("got %s, want %s: %v", got, want, err)
	}
	for _, v := range []*view{c.old, c.twin, c.third} {
		for name := range v.tests.Range {
			c.t.Errorf("the test object %s is left", name)
		}
	}
	return time.Since(began)
}

func TestEachDeletionHasItsOwnProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, imageID, "twin")
		c.twin.id.Lags = true
		if first, second := c.expect("delete"), c.expect("delete"); first != lagTime || second != 0 {
			t.Errorf("the proofs took %v and %v", first, second)
		}
		c.twin.tests = c.old.tests
		c.expect("end")
	})
}

func TestTestObjectHasTimeToAppear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, imageID, "twin")
		c.twin.tests, c.twin.lag, c.twin.id.Lags = c.old.tests, 20*time.Second, true
		c.expect("end")
		c.old.lag, c.twin.lag = time.Hour, time.Hour
		c.expect("doubt")
	})
}

func TestIDsAndTimesNeedNoTestObject(t *testing.T) {
	c := newCloud(t, imageID, "twin")
	c.old.readOnly, c.twin.readOnly = true, true
	c.old.id.Modified, c.twin.id.Modified = time.Unix(100, 0), time.Unix(101, 0)
	c.expect("doubt")
	c.twin.id.Modified = time.Unix(103, 0)
	c.expect("delete")
	c.old.id.ID, c.twin.id.ID = "1", "1"
	c.expect("end")
	c.twin.id.ID = "2"
	c.expect("delete")
}

func TestReadOnlyStoresGetNoTestObject(t *testing.T) {
	c := newCloud(t, imageID, "twin")
	c.old.writeErr = backends.ErrFull
	c.expect("delete")
	c.twin.readOnly = true
	c.expect("doubt")
}

func TestTwinThatAnswersNeedsAProof(t *testing.T) {
	c := newCloud(t, imageID, "third", "twin")
	c.old.writeErr, c.twin.writeErr = backends.ErrFull, backends.ErrFull
	c.expect("doubt")
}

func TestUnreachableTwinNeedsAnotherCopy(t *testing.T) {
	for _, fault := range []error{backends.ErrUnavailable, backends.ErrNotFound} {
		c := newCloud(t, imageID, "twin", "third")
		c.twin.err = fault
		c.expect("delete")
		c.third.size--
		c.expect("doubt")
		c.third.size++
		c.addImage("another image", "twin")
		c.expect("doubt")
		c.old.err = backends.ErrNotFound // the operator has removed the object
		c.expect("end")
	}
}

func TestMirrorOfObjectWithTokenStays(t *testing.T) {
	newCloud(t, imageID+"-"+strings.Repeat("a", 32), "twin").expect("end")
}

func TestURLOfAUserBlocksNoDeletion(t *testing.T) {
	c := newCloud(t, imageID, "third"+randomName)
	c.addImage("another image", "server-of-a-user")
	c.expect("delete")
}

func TestUnidentifiedFarObjectMeansDoubt(t *testing.T) {
	for want, answer := range map[string]error{"doubt": errors.ErrUnsupported, "delete": ErrNoNode} {
		c := newCloud(t, imageID, "far", "third")
		c.guard.Remote = func(context.Context, registry.ImageLocation, string, string) (Copy, error) { return nil, answer }
		c.expect(want)
	}
}

// A node removes its test object when its link breaks.
func TestLostTestObjectIsNoProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, imageID, "twin")
		c.twin.tests, c.twin.lag, c.twin.id.Lags = c.old.tests, 20*time.Second, true
		time.AfterFunc(5*time.Second, c.old.tests.Clear)
		c.expect("doubt")
	})
}

func TestUnreadableTwinIsNoCopy(t *testing.T) {
	c := newCloud(t, imageID, "twin")
	c.old.size, c.twin.size = 0, 0
	c.expect("doubt")
}

func TestSilentStoreMayServeLocationUnderFormerName(t *testing.T) {
	c := newCloud(t, imageID, "third"+randomName)
	l := image.LocationIn("twin", "rbd://former-fsid/images/"+imageID+"/snap")
	_, err := c.db.Create(t.Context(), image.Image{
		ID: "another image", Status: image.Active, Visibility: image.Private, Locations: []image.Location{l},
	})
	testkit.Must(t, err)
	c.expect("delete") // the location has another type
	at := registry.ImageLocation{ImageID: imageID, Location: image.LocationIn("old", "rbd://f/images/"+imageID+"/snap")}
	for fault, want := range map[error]bool{backends.ErrUnavailable: false, backends.ErrNotFound: true} {
		c.twin.err = fault
		if may, err := c.guard.MayDelete(t.Context(), at, true); may != want {
			t.Errorf("%v: %v %v", fault, may, err)
		}
	}
}

func (c *cloud) record() image.Image {
	m, err := c.db.Get(c.t.Context(), imageID)
	testkit.Must(c.t, err)
	return m
}

func TestLastCopyStaysWithoutATwin(t *testing.T) {
	for name, lose := range map[string]func(*cloud){
		"missing":    func(c *cloud) { c.third.err = backends.ErrNotFound },
		"silent":     func(c *cloud) { c.third.err = backends.ErrUnavailable },
		"incomplete": func(c *cloud) { c.third.size-- },
		"no rows":    func(c *cloud) { c.db.Exec("DELETE FROM image_locations") },
		"leaving":    func(c *cloud) { c.db.Exec("UPDATE image_locations SET status = 'pending_delete'") },
		"damaged": func(c *cloud) {
			pin := registry.Pin{LocationID: c.record().Locations[0].ID, Size: 5}
			_, err := c.db.SavePin(t.Context(), pin)
			testkit.Must(c.t, errors.Join(err, c.db.MarkCorrupt(t.Context(), pin.LocationID)))
		},
		"only another image has a twin": func(c *cloud) {
			c.addImage("another image", "twin")
			c.third.err = backends.ErrNotFound
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCloud(t, imageID, "third"+randomName)
			c.expect("delete")
			lose(c)
			c.expect("doubt")
		})
	}
}

func TestObjectThatIsGoneNeedsNoOtherCopy(t *testing.T) {
	c := newCloud(t, imageID, "third"+randomName)
	c.old.err, c.third.err = backends.ErrNotFound, backends.ErrUnavailable
	c.expect("delete") // its unfinished data
}

func TestStoreWithoutIdentitiesConfirmsACopy(t *testing.T) {
	c := newCloud(t, imageID, "third"+randomName)
	c.openStores()
	c.guard.Stores.ByID("third").Backend = struct{ backends.Store }{c.third}
	at := registry.ImageLocation{ImageID: imageID, Location: c.location("old")}
	if may, err := c.guard.MayDelete(t.Context(), at, false); !may {
		t.Error(err)
	}
}

func TestSilentStoreDelaysNoProvenCopy(t *testing.T) {
	for _, names := range [][]string{{"third", "twin"}, {"third", "twin" + randomName}, {"third" + randomName, "twin"}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCloud(t, imageID, append(names, "old")...)
			c.third.delay = time.Hour
			c.openStores()
			m, began := c.record(), time.Now()
			others, _, err := c.guard.OtherObjects(t.Context(), m, m.Locations[2])
			if err != nil || !slices.ContainsFunc(others, m.Locations[1].MayShareObject) {
				t.Errorf("%v: %v", others, err)
			}
			c.db.Exec(fmt.Sprint("DELETE FROM image_locations WHERE id = ", m.Locations[2].ID))
			c.expect("delete")
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("%q: %v", names, took)
			}
		})
	}
}

func TestProvenCopyShortensOnlyTheWaitForItsImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, imageID, "twin", "third")
		c.third.tests, c.third.delay = c.old.tests, deletionPatience-time.Second
		c.expect("end")

		c = newCloud(t, imageID, "twin")
		c.addImage("another image", "twin", "third")
		c.third.tests, c.third.delay = c.old.tests, openTime-time.Second
		c.expect("end")
	})
}

func TestOnlyFileOfStoppedNodeLeavesWithoutAProof(t *testing.T) {
	for _, isUnshared := range []bool{false, true} {
		c := newCloud(t, imageID, "old", "twin")
		c.openStores()
		st := c.guard.Stores.ByID("old")
		st.Recorded, st.Unshared = true, isUnshared // only other nodes have the store
		m := c.record()
		others, _, err := c.guard.OtherObjects(t.Context(), m, m.Locations[0])
		if isUnshared && len(others) != 2 || !isUnshared && image.KindOf(err) != image.Unavailable {
			t.Errorf("unshared %t: %v, %v", isUnshared, others, err)
		}
	}
}
