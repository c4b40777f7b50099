package farstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"uuid"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// storeWithClones says that the objects with the name "parent" are in use.
type storeWithClones struct{ backends.Store }

func (storeWithClones) InUse(_ context.Context, at backends.Locator) (bool, error) {
	return strings.Contains(at.Reveal(), "parent"), nil
}

func TestClientAsksOnlyWhetherRecordedLocationIsInUse(t *testing.T) {
	const parent, free = "rbd://fsid/images/parent/snap", "rbd://fsid/images/free/snap"
	db, absent := sqltest.New(t, 0), backends.Absent(backends.Caps{InUse: true})
	_, err := db.Create(t.Context(), image.Image{
		ID: uuid.New().String(), Status: image.Active, Visibility: image.Private,
		Locations: []image.Location{image.LocationIn("far", parent), image.LocationIn("far", free)},
	})
	testkit.Must(t, err)
	s := newSites(t, db, origin.Store{Backend: storeWithClones{absent}}, nil)
	s.isMember = false
	client := New(Config{Registry: oneWorker{db}, IsClient: true, Dial: s.dial})
	store := client.Wrap(origin.Store{ID: "far", Zone: "site", Recorded: true, Backend: absent})
	for url, want := range map[string]bool{parent: true, free: false} {
		if used, err := backends.InUse(t.Context(), store, backends.NewLocator(url)); err != nil || used != want {
			t.Errorf("%s: %t, %v", url, used, err)
		}
	}
	for _, url := range []string{"rbd://fsid/images/other/snap", "rbd://fsid/vms/parent/snap"} {
		if _, err := backends.InUse(t.Context(), store, backends.NewLocator(url)); !errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("no image has %s: %v", url, err)
		}
	}
	for _, op := range []string{opStat, opOpen, opCreate, opDirect, opDispose, opSweep, opCheck} {
		_, err := finish(s.store.(*Store).beginAt(t.Context(), backends.NewLocator(free), message{Op: op}))
		if err == nil || !strings.Contains(err.Error(), "only members") {
			t.Errorf("%s: %v", op, err)
		}
	}
}
