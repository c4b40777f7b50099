//go:build servers

package sqlstore

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Another node takes over a service, on another server, between the check of the lease and the
// commit.
func TestFormerLeaseCannotCommitOnGalera(t *testing.T) {
	testFormerLeaseCannotCommit(t, testenv.Galera(t).Database(t))
}

func testFormerLeaseCannotCommit(t *testing.T, dsns []string) {
	one, two := openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})
	if _, err := one.Images.Create(t.Context(), image.Image{ID: "i", Status: image.Queued, Visibility: image.Private}); err != nil {
		t.Fatal(err)
	}
	claim := func(db *DB) registry.ServiceLease {
		l, ok, err := db.Services.ClaimService(t.Context(), "s", "n", time.Microsecond, true)
		if err != nil || !ok {
			t.Errorf("no lease: %v", err)
		}
		return l
	}
	calls := 0
	_, err := one.Images.Update(registry.WithServiceLease(t.Context(), claim(one)), "i", func(m *image.Image) error {
		if calls++; calls == 1 {
			claim(two)
		}
		m.Tags = []string{"late"}
		return nil
	})
	if !errors.Is(err, registry.ErrLeaseLost) || calls != 1 {
		t.Errorf("after %d calls: %v", calls, err)
	}
	if m, err := two.Images.Get(t.Context(), "i"); err != nil || len(m.Tags) > 0 {
		t.Errorf("the former node has changed the image: %+v %v", m.Tags, err)
	}
}

// A far node cancels its call on another server, while the delegate's transaction is open.
func TestCancelledCallCannotCommitOnGalera(t *testing.T) {
	dsns := testenv.Galera(t).Database(t)
	near, far := openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})
	if _, err := near.Images.Create(t.Context(), image.Image{ID: "i", Status: image.Queued, Visibility: image.Private}); err != nil {
		t.Fatal(err)
	}
	_, err := near.Images.Update(registry.WithCall(t.Context(), registry.Call{ID: "call", Run: "run"}), "i", func(m *image.Image) error {
		if cancelled, err := far.Uploads.CancelCall(t.Context(), "call"); !cancelled {
			t.Errorf("the call is not cancelled: %v", err)
		}
		m.Tags = []string{"late"}
		return nil
	})
	if !errors.Is(err, errCallTaken) {
		t.Errorf("the call ends with %v", err)
	}
	if m, err := far.Images.Get(t.Context(), "i"); err != nil || len(m.Tags) > 0 {
		t.Errorf("the cancelled call has changed the image: %+v %v", m.Tags, err)
	}
}

// deletionHook calls fn before the commit of a deletion.
type deletionHook struct {
	noEvents
	fn func()
}

func (h deletionHook) ImageChanged(_ *image.Image, after image.Image) []registry.Event {
	if after.Status == image.Deleted {
		h.fn()
	}
	return nil
}

// A host holds the image on another server, after the deletion has found no holds.
func TestHoldOnOtherServerKeepsDataOnGalera(t *testing.T) {
	testHoldOnOtherServerKeepsData(t, testenv.Galera(t).Database(t))
}

func testHoldOnOtherServerKeepsData(t *testing.T, dsns []string) {
	two := openSyncedDB(t, Config{URL: dsns[1]})
	calls := 0
	one := openDB(t, Config{URL: dsns[0], Events: deletionHook{fn: func() {
		if calls++; calls == 1 {
			if err := two.Disks.HoldImage(t.Context(), "i", "a", false); err != nil {
				t.Error(err)
			}
		}
	}}})
	format := "raw"
	m := image.Image{ID: "i", Status: image.Active, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &format, Locations: []image.Location{{URL: "file:///i"}}}
	if _, err := one.Images.Create(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	gone, err := one.Images.Update(t.Context(), "i", func(m *image.Image) error { return m.SetStatus(image.Deleted) })
	if err != nil || len(gone.Locations) > 0 || calls != 2 {
		t.Errorf("the caller would delete the data of %+v, %v, after %d attempts", gone, err, calls)
	}
}

// A hold on one server and the removal of the data on another one, at the same time. Either the hold fails or the data
// stays.
func TestHoldDuringRemovalKeepsDataOnGalera(t *testing.T) {
	testHoldDuringRemovalKeepsData(t, testenv.Galera(t).Database(t))
}

func testHoldDuringRemovalKeepsData(t *testing.T, dsns []string) {
	one, two := openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})
	format := "raw"
	for i := range 20 {
		id, isDeleted := fmt.Sprint(i), i%2 == 1
		if isDeleted {
			holdAndDelete(t, one, id)
		} else if _, err := one.Images.Create(t.Context(), image.Image{
			ID: id, Status: image.Active, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &format, Locations: []image.Location{{URL: "file:///i"}},
		}); err != nil {
			t.Fatal(err)
		}
		var held error
		var wg sync.WaitGroup
		wg.Go(func() { held = one.Disks.HoldImage(t.Context(), id, "b", isDeleted) })
		var gone image.Image
		var err error
		if isDeleted {
			if err = two.Disks.EndHold(t.Context(), id, "a"); err == nil {
				gone, err = two.Disks.RemoveHolds(t.Context(), id)
			}
		} else {
			gone, err = two.Images.Update(t.Context(), id, func(m *image.Image) error {
				return m.SetStatus(image.Deleted)
			})
		}
		wg.Wait()
		if err != nil || (held == nil) != (len(gone.Locations) == 0) {
			t.Errorf("deleted before: %v; hold: %v; the caller would delete the data at %d locations, %v", isDeleted, held, len(gone.Locations), err)
		}
	}
}
