package registry_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// recordingDeleter records the deleted objects. Deletions in failingStore fail.
type recordingDeleter struct {
	registry.Deleter // these uploads have no public names
	deleted          []secret.Text
	calls            int
	failingStore     string
}

func (b *recordingDeleter) DeleteLocator(_ context.Context, store string, at secret.Text) error {
	b.calls++
	if store == b.failingStore || strings.Contains(at.Reveal(), "silent") {
		return image.Errorf(image.Unavailable, "the store is away")
	}
	if strings.Contains(at.Reveal(), "locked") {
		return errors.New("the store refuses to delete the object")
	}
	if strings.Contains(at.Reveal(), "cloned") {
		return image.Errorf(image.Conflict, "a volume depends on the object")
	}
	b.deleted = append(b.deleted, at)
	return nil
}

// AbortLocator finds no complete object.
func (b *recordingDeleter) DeleteForeign(ctx context.Context, up registry.Upload) error {
	return b.DeleteLocator(ctx, up.Store, up.Locator)
}

func (b *recordingDeleter) AbortLocator(ctx context.Context, store string, at secret.Text) (bool, error) {
	return false, b.DeleteLocator(ctx, store, at)
}

// beginUpload begins an upload to a store and saves its locator.
func beginUpload(t *testing.T, s *sqltest.Store, id, store string) registry.Upload {
	t.Helper()
	if _, err := s.Create(t.Context(), image.Image{ID: id, Status: image.Queued, Visibility: image.Private}); err != nil {
		t.Fatal(err)
	}
	up, err := s.BeginUpload(t.Context(), id, store, "node")
	if err == nil {
		err = s.SaveLocator(t.Context(), up.Token, secret.Text("file:///"+id))
	}
	testkit.Must(t, err)
	return up
}

func newReaper(s *sqltest.Store, b *recordingDeleter) *registry.Reaper {
	return &registry.Reaper{Uploads: s, Deleter: b, Log: slog.New(slog.DiscardHandler)}
}

func TestReaperRemovesExpiredUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		beginUpload(t, s, "a", "main")
		r := newReaper(s, b)
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Seen != 0 {
			t.Fatalf("a live upload is touched: %+v %v", rep, err)
		}
		time.Sleep(3 * time.Minute)
		rep, err := r.RunOnce(t.Context())
		if err != nil || rep != (registry.Report{Seen: 1, Done: 1}) {
			t.Fatalf("%+v %v", rep, err)
		}
		if !slices.Equal(b.deleted, []secret.Text{"file:///a"}) {
			t.Errorf("deleted: %d objects", len(b.deleted))
		}
		if m, err := s.Get(t.Context(), "a"); err != nil || m.Status != image.Queued {
			t.Errorf("the image is %s: %v", m.Status, err)
		}
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Seen != 0 {
			t.Errorf("the next run finds the upload again: %+v %v", rep, err)
		}
	})
}

func TestReaperKeepsDataOfOtherImages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		beginUpload(t, s, "a", "main")
		if _, err := s.Create(t.Context(), image.Image{
			ID: "other", Status: image.Active, Visibility: image.Private,
			Locations: []image.Location{{URL: "file:///a", Status: "active"}},
		}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Minute)
		rep, err := newReaper(s, b).RunOnce(t.Context())
		if err != nil || rep.Done != 0 || rep.Kept != 1 || b.calls != 0 {
			t.Errorf("%+v %v, %d deletes", rep, err, b.calls)
		}
	})
}

// Uploads to an unavailable store must not prevent the cleanup of other stores, even if they
// come first. The next run must try them again.
func TestUnavailableStoreDoesNotBlockReaper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{failingStore: "bad"}
		for i := range 250 {
			beginUpload(t, s, fmt.Sprint("bad", i), "bad")
		}
		beginUpload(t, s, "good", "main")
		time.Sleep(3 * time.Minute)
		r := newReaper(s, b)
		rep, err := r.RunOnce(t.Context())
		if err == nil || strings.Contains(err.Error(), "file://") {
			t.Errorf("error: %v", err)
		}
		if rep != (registry.Report{Seen: 251, Done: 1, Kept: 250}) || b.calls != 4 {
			t.Errorf("%+v, %d deletes", rep, b.calls)
		}
		b.failingStore = ""
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Done != 250 {
			t.Errorf("the next pass: %+v %v", rep, err)
		}
	})
}

// Objects that a store never deletes, for example because of a retention rule, must not
// keep the reaper from the others in the store.
func TestReaperSkipsObjectsThatCannotBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		for i := range 10 {
			beginUpload(t, s, fmt.Sprint("locked", i), "main")
		}
		beginUpload(t, s, "good", "main")
		time.Sleep(3 * time.Minute)
		rep, err := newReaper(s, b).RunOnce(t.Context())
		if err == nil || rep != (registry.Report{Seen: 11, Done: 1, Kept: 10}) || !slices.Equal(b.deleted, []secret.Text{"file:///good"}) {
			t.Errorf("%+v %v, %d deleted", rep, err, len(b.deleted))
		}
	})
}

func TestSilentObjectsDoNotBlockReaperInTheirStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		for _, id := range []string{"silent1", "silent2", "silent3", "silent4", "good"} {
			beginUpload(t, s, id, "main")
		}
		time.Sleep(3 * time.Minute)
		r := newReaper(s, b)
		for run := range 2 {
			if rep, err := r.RunOnce(t.Context()); err == nil || rep.Done != run {
				t.Errorf("run %d: %+v %v", run, rep, err)
			}
		}
	})
}

func TestObjectInUseIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		beginUpload(t, s, "cloned", "main")
		time.Sleep(3 * time.Minute)
		if rep, err := newReaper(s, b).RunOnce(t.Context()); err != nil || rep != (registry.Report{Seen: 1, Kept: 1}) || b.calls != 1 {
			t.Errorf("%+v %v, %d deletes", rep, err, b.calls)
		}
	})
}

func TestCancelledReaperStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := sqltest.New(t, time.Minute), &recordingDeleter{}
		beginUpload(t, s, "a", "main")
		time.Sleep(3 * time.Minute)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := newReaper(s, b).RunOnce(ctx); !errors.Is(err, context.Canceled) || b.calls != 0 {
			t.Errorf("%v, %d deletes", err, b.calls)
		}
	})
}

func TestPurgerRemovesDeadNodesAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sqltest.New(t, 0)
		n := registry.NodeRow{ID: "n", Epoch: 2, TTL: time.Minute}
		testkit.Must(t, s.SaveHeartbeat(t.Context(), n))
		n.Epoch = 1 // refused until the row is purged
		for _, step := range []struct {
			after time.Duration
			gone  int
			kind  image.Kind
		}{{23 * time.Hour, 0, image.Conflict}, {time.Hour, 1, image.Internal}} {
			time.Sleep(step.after)
			report, err := s.PurgeLeftovers(t.Context(), 0)
			if err != nil || report.Done != step.gone {
				t.Errorf("%v: %+v", err, report)
			}
			if err := s.SaveHeartbeat(t.Context(), n); image.KindOf(err) != step.kind || (err == nil) != (step.gone == 1) {
				t.Error(err)
			}
		}
	})
}

// bulkWitness counts the decisions about objects that may share a scan of the locations.
type bulkWitness struct {
	registry.Uploads
	shared int
}

func (w *bulkWitness) ReapUpload(ctx context.Context, token string) (registry.Disposal, error) {
	if registry.IsBulkDeletion(ctx) {
		w.shared++
	}
	return w.Uploads.ReapUpload(ctx, token)
}

func TestDeletionsOfReaperMayShareAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sqltest.New(t, time.Minute)
		beginUpload(t, s, "a", "main")
		time.Sleep(3 * time.Minute)
		r, witness := newReaper(s, &recordingDeleter{}), &bulkWitness{Uploads: s}
		r.Uploads = witness
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Done != 1 || witness.shared != 1 {
			t.Errorf("%+v, %d decisions may share a scan: %v", rep, witness.shared, err)
		}
	})
}
