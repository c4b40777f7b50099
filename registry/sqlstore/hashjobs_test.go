package sqlstore

import (
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func claimHashJob(t *testing.T, r registry.Registry, hold time.Duration) (registry.Job, bool) {
	t.Helper()
	h, ok, err := r.ClaimHashJob(t.Context(), hold)
	testkit.Must(t, err)
	return h, ok
}

// checkChanged checks whether a change has found its job.
func checkChanged(t *testing.T, want bool) func(bool, error) {
	return func(found bool, err error) {
		t.Helper()
		if err != nil || found != want {
			t.Fatalf("job found: %v, want %v, error %v", found, want, err)
		}
	}
}

// testHashing needs a queue without other jobs.
func testHashing(t *testing.T, r testRegistry) {
	if h, ok := claimHashJob(t, r, time.Hour); ok {
		t.Fatalf("got %v of an empty queue", h)
	}
	one, two := uuid.New().String(), uuid.New().String()
	early, err := r.AddHashJob(t.Context(), one, time.Hour)
	testkit.Must(t, err)
	if h, ok := claimHashJob(t, r, time.Hour); ok {
		t.Fatalf("got %v, which is not due yet", h)
	}
	checkChanged(t, true)(r.PostponeJob(t.Context(), early, 0))
	if h, ok, err := r.ClaimHashJob(t.Context(), time.Hour, "p", ""); ok || err != nil {
		t.Fatalf("got %v of an excluded project, %v", h, err)
	}
	h, ok := claimHashJob(t, r, time.Hour)
	if !ok || h != early || h.ImageID != one || len(h.Token) != 32 {
		t.Fatalf("got %v %v, want %v", h, ok, early)
	}
	if again, ok := claimHashJob(t, r, time.Hour); ok {
		t.Fatalf("%v was taken twice", again)
	}
	h.Tries = 2
	checkChanged(t, true)(r.PostponeJob(t.Context(), h, 0))
	if got, ok := claimHashJob(t, r, 0); !ok || got != h {
		t.Fatalf("got %v %v, want %v", got, ok, h)
	}

	// A job that is added during the work must not be lost.
	late, err := r.AddHashJob(t.Context(), one, 0)
	testkit.Must(t, err)
	checkChanged(t, false)(r.FinishJob(t.Context(), h))
	h.Tries = 7
	checkChanged(t, false)(r.PostponeJob(t.Context(), h, time.Hour))
	if got, ok := claimHashJob(t, r, time.Hour); !ok || got != late || late.Token == early.Token {
		t.Fatalf("got %v %v, want %v", got, ok, late)
	}
	checkChanged(t, true)(r.FinishJob(t.Context(), late))

	for _, id := range []string{two, one} {
		_, err := r.AddHashJob(t.Context(), id, -time.Minute)
		testkit.Must(t, err)
		time.Sleep(time.Millisecond)
	}
	if h, ok := claimHashJob(t, r, time.Hour); !ok || h.ImageID != two {
		t.Errorf("got %v %v, want the one that waits for longer", h, ok)
	}
	if h, ok := claimHashJob(t, r, time.Hour); !ok || h.ImageID != one {
		t.Errorf("got %v %v, want the other one", h, ok)
	}
	_, err = r.AddHashJob(t.Context(), uuid.New().String()+"-too-long", 0)
	checkKind(t, err, image.Invalid)
}

// testNamedByOthers belongs to uploadTests, because they use the same URLs.
func testNamedByOthers(t *testing.T, r testRegistry) {
	m := dbtest.NewQueuedImage()
	m.Status = image.Active
	m.Locations = []image.Location{{URL: "file:///theirs", Status: "active"}}
	dbtest.CreateImage(t, r, m)
	for owner, want := range map[string]bool{"p1": false, "p2": true, "": true} {
		if got, err := r.IsReferencedByOthers(t.Context(), image.Location{URL: "file:///theirs"}, owner); err != nil || got != want {
			t.Errorf("%q: %v %v, want %v", owner, got, err, want)
		}
	}
	if got, err := r.IsReferencedByOthers(t.Context(), image.Location{URL: "file:///nobodys"}, "p2"); err != nil || got {
		t.Error(got, err)
	}
	updateImage(t, r, m.ID, func(m *image.Image) { m.Owner = nil })
	if got, err := r.IsReferencedByOthers(t.Context(), image.Location{URL: "file:///theirs"}, ""); err != nil || !got {
		t.Error("an image without an owner is not found", got, err)
	}
	testkit.Must(t, r.HoldImage(t.Context(), m.ID, "a", false))
	deleteImage(t, r, m.ID)
	if got, err := r.IsReferencedByOthers(t.Context(), image.Location{URL: "file:///theirs"}, "p2"); err != nil || !got {
		t.Error("the data of a deleted image that a host holds is not found", got, err)
	}
	testkit.Must(t, r.EndHold(t.Context(), m.ID, "a"))
	_, err := r.RemoveHolds(t.Context(), m.ID)
	testkit.Must(t, err)
	if got, err := r.IsReferencedByOthers(t.Context(), image.Location{URL: "file:///theirs"}, "p2"); err != nil || got {
		t.Error(got, err)
	}
}
