package sqlstore

import (
	"crypto/sha1"
	"slices"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var diskTests = testGroup{
	"a new image is found by its SHA-1 at once": func(t *testing.T, r testRegistry) {
		before := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		m := dbtest.NewQueuedImage()
		for _, exists := range []bool{false, true} { // the unknown name must not be remembered as such
			if exists {
				dbtest.CreateImage(t, r, m)
			}
			id, err := r.ImageBySHA1(t.Context(), sha1.Sum([]byte(m.ID)))
			if exists && (id != m.ID || err != nil) {
				t.Errorf("new image: %q, %v", id, err)
			}
			if !exists {
				checkKind(t, err, image.NotFound)
			}
		}
		if id, err := r.ImageBySHA1(t.Context(), sha1.Sum([]byte(before.ID))); id != before.ID || err != nil {
			t.Errorf("older image: %q, %v", id, err)
		}
	},
	"data of a deleted image stays while a host holds it": func(t *testing.T, r testRegistry) {
		m, token := useImage(t, r)
		url := m.Locations[0].URL
		before, err := r.Usage(t.Context(), "p")
		testkit.Must(t, err)
		gone := updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.Deleted })
		if gone.Status != image.Deleted || len(gone.Locations) > 0 {
			t.Errorf("the caller would delete the data of %+v", gone)
		}
		_, err = r.Get(t.Context(), m.ID)
		checkKind(t, err, image.NotFound)
		if after, err := r.Usage(t.Context(), "p"); err != nil || after.Stored != before.Stored-5 {
			t.Errorf("the data still counts for the project: %+v, %v", after, err)
		}
		checkHeld := func() {
			t.Helper()
			held, err := r.HeldImage(t.Context(), m.ID)
			if err != nil || held.Status != image.Active || len(held.Locations) != 1 || held.Locations[0].URL != url || held.Locations[0].Status != "active" {
				t.Errorf("got %+v, %v", held, err)
			}
			if used, err := r.IsReferenced(t.Context(), image.Location{URL: url}); err != nil || !used {
				t.Errorf("the data is not in use: %v", err)
			}
			reap(t, r, token, false)
			checkToClean(t, r, token, false)
		}
		checkHeld()
		testkit.Must(t, r.HoldImage(t.Context(), m.ID, "b", true)) // a guest moves to this host
		testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
		if left, err := r.RemoveHolds(t.Context(), m.ID); err != nil || len(left.Locations) > 0 || isUnheld(t, r, m.ID) {
			t.Errorf("a held image: %+v, %v", left, err)
		}
		checkHeld()

		testkit.Must(t, r.EndHold(t.Context(), m.ID, "b"))
		if !isUnheld(t, r, m.ID) {
			t.Error("an ended hold counts")
		}
		checkHeld()
		checkKind(t, r.HoldImage(t.Context(), m.ID, "c", false), image.NotFound)
		testkit.Must(t, r.HoldImage(t.Context(), m.ID, "a", true)) // a host that was away for long
		if isUnheld(t, r, m.ID) {
			t.Error("a renewed hold does not count")
		}
		testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
		if left, err := r.RemoveHolds(t.Context(), m.ID); err != nil || len(left.Locations) != 1 || left.Locations[0].URL != url {
			t.Errorf("nobody deletes the data: %+v, %v", left, err)
		}
		if used, err := r.IsReferenced(t.Context(), image.Location{URL: url}); err != nil || used || !isToClean(t, r, token) {
			t.Errorf("the reaper would not delete the data if the node failed now: %v", err)
		}
		_, err = r.HeldImage(t.Context(), m.ID)
		checkKind(t, err, image.NotFound)
		checkKind(t, r.HoldImage(t.Context(), m.ID, "a", true), image.NotFound)
	},
	"a hold outlasts the delay of a deletion": func(t *testing.T, r testRegistry) {
		m, _ := useImage(t, r)
		updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.PendingDelete })
		if held, err := r.HeldImage(t.Context(), m.ID); err != nil || len(held.Locations) != 1 {
			t.Errorf("before the end of the delay: %+v, %v", held, err)
		}
		if done, err := r.FinishDelete(t.Context(), m.ID, 0); err != nil || len(done.Locations) > 0 {
			t.Errorf("the caller would delete the data of %+v, %v", done, err)
		}
		if held, err := r.HeldImage(t.Context(), m.ID); err != nil || len(held.Locations) != 1 {
			t.Errorf("after the delay: %+v, %v", held, err)
		}
		testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
		if left, err := r.RemoveHolds(t.Context(), m.ID); err != nil || len(left.Locations) != 1 {
			t.Errorf("nobody deletes the data: %+v, %v", left, err)
		}
	},
	"a hold changes nothing for an image that exists": func(t *testing.T, r testRegistry) {
		m, _ := useImage(t, r)
		testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
		if left, err := r.RemoveHolds(t.Context(), m.ID); err != nil || len(left.Locations) > 0 {
			t.Errorf("the caller would delete the data of %+v, %v", left, err)
		}
		if now := dbtest.GetImage(t, r, m.ID); len(now.Locations) != 1 || now.Locations[0].Status != "active" {
			t.Errorf("the image has changed: %+v", now)
		}
		checkKind(t, r.HoldImage(t.Context(), m.ID, "a", true), image.NotFound)
		checkKind(t, r.HoldImage(t.Context(), dbtest.CreateImage(t, r, dbtest.NewQueuedImage()).ID, "a", false), image.Conflict)
		checkKind(t, r.HoldImage(t.Context(), "unknown", "a", false), image.NotFound)
		for _, status := range []image.Status{image.Deactivated, image.Active} {
			testkit.Must(t, r.HoldImage(t.Context(), m.ID, "a", false))
			updateImage(t, r, m.ID, func(m *image.Image) { m.Status = status })
			held, err := r.HeldImage(t.Context(), m.ID)
			if status == image.Active {
				checkKind(t, err, image.NotFound)
			} else if err != nil || held.Status != status || len(held.Locations) != 1 {
				t.Errorf("%s: %+v, %v", status, held, err)
			}
		}
		testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
		if gone := updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.Deleted }); len(gone.Locations) != 1 {
			t.Errorf("nobody deletes the data: %+v", gone)
		}
	},
	// The result of a hold during a deletion is either an error or data that stays.
	"a hold during the deletion fails or keeps the data": func(t *testing.T, r testRegistry) {
		for range 10 {
			m := activate(t, r, beginProjectUpload(t, r, "p"), 5)
			var held error
			var wg sync.WaitGroup
			wg.Go(func() { held = r.HoldImage(t.Context(), m.ID, "a", false) })
			gone := updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.Deleted })
			wg.Wait()
			if held != nil {
				checkKind(t, held, image.NotFound)
			}
			if (held == nil) != (len(gone.Locations) == 0) {
				t.Errorf("hold: %v, but the caller of the deletion gets %d locations", held, len(gone.Locations))
			}
		}
	},
	"the read order is replaced only by a report that the next one confirms": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		check := func(report, want []uint32) {
			t.Helper()
			if report != nil {
				testkit.Must(t, r.SaveReadOrder(t.Context(), m.ID, report))
			}
			if got, err := r.ReadOrder(t.Context(), m.ID); err != nil || !slices.Equal(got, want) {
				t.Errorf("after %v: %v, %v, want %v", report, got, err, want)
			}
		}
		boot := []uint32{70000, 5, 1, 2, 3, 4, 6, 7}
		check(nil, nil)
		check(boot, boot)
		check([]uint32{1, 2, 3, 4, 5, 6, 7, 8}, boot) // another guest reads almost the same
		check([]uint32{1, 2, 3}, boot)                // an incomplete boot
		longer := append(slices.Clone(boot), 8, 9)    // 8 of 10 are common
		check(longer, boot)
		check(longer, longer)
	},
}

// useImage makes an image with data that a host holds.
func useImage(t *testing.T, r registry.Registry) (m image.Image, token string) {
	t.Helper()
	up := beginProjectUpload(t, r, "p")
	m = activate(t, r, up, 5)
	testkit.Must(t, r.HoldImage(t.Context(), m.ID, "a", false))
	return m, up.Token
}

func isUnheld(t *testing.T, r registry.Registry, id string) bool {
	t.Helper()
	ids, _, err := r.UnheldImages(t.Context(), 1000)
	testkit.Must(t, err)
	return slices.Contains(ids, id)
}
