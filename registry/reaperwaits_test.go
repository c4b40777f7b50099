package registry_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// doubtingDeleter has no proof until the doubt is settled.
type doubtingDeleter struct {
	recordingDeleter
	questions int
	settled   bool
}

func (d *doubtingDeleter) MayDelete(context.Context, registry.ImageLocation, bool) (bool, error) {
	if d.questions++; d.settled {
		return true, nil
	}
	return false, &registry.DoubtError{ImageID: "twin", Store: "new", Reason: errors.New("no proof")}
}

func TestDoubtfulDeletionWaitsWithGrowingPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := sqltest.New(t, time.Minute), &doubtingDeleter{}
		testkit.Must(t, s.AbortUpload(t.Context(), beginUpload(t, s, "a", "main").Token, false))
		_, err := s.Create(t.Context(), image.Image{
			ID: "twin", Status: image.Active, Visibility: image.Private,
			Locations: []image.Location{{URL: "file:///moved/a", Status: "active"}},
		})
		testkit.Must(t, err)
		r := newReaper(s, nil)
		r.Deleter = d
		for range 120 {
			time.Sleep(time.Minute)
			if rep, err := r.RunOnce(t.Context()); err != nil || rep.Kept != 1 || len(r.Doubts()) != 1 || d.calls > 0 {
				t.Fatalf("%+v %v %v, %d deletions", rep, err, r.Doubts(), d.calls)
			}
		}
		if d.questions < 10 || d.questions > 15 {
			t.Errorf("%d attempts in two hours", d.questions)
		}
		d.settled = true
		r.EndPauses()
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Done != 1 || len(r.Doubts()) > 0 || d.calls != 1 {
			t.Errorf("%+v %v %v, %d deletions", rep, err, r.Doubts(), d.calls)
		}
	})
}

func TestManyFailingDeletionsBlockNoNewOne(t *testing.T) {
	s, d := sqltest.New(t, time.Minute), &recordingDeleter{}
	beginUpload(t, s, "old", "main")
	s.Exec("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1010)" +
		" INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until)" +
		" SELECT 't' || i, 'old', 'main', 'node', 0, 'file:///locked' || i, 'failed', 0 FROM n")
	testkit.Must(t, s.AbortUpload(t.Context(), beginUpload(t, s, "new", "main").Token, false))
	r := newReaper(s, d)
	for run := range 2 {
		if rep, err := r.RunOnce(t.Context()); err == nil || rep.Done != run || d.calls > 1000*(run+1) {
			t.Errorf("run %d: %+v %v, %d attempts", run, rep, err, d.calls)
		}
	}
}

// partlyDoubtingDeleter has a proof only for the image "last".
type partlyDoubtingDeleter struct {
	recordingDeleter
	delay  time.Duration
	reason error
}

func (d *partlyDoubtingDeleter) MayDelete(_ context.Context, at registry.ImageLocation, _ bool) (bool, error) {
	if at.ImageID == "last" {
		return true, nil
	}
	time.Sleep(d.delay)
	return false, &registry.DoubtError{ImageID: "twin", Store: "new", Reason: d.reason}
}

func TestDoubtsBlockNoOtherDeletion(t *testing.T) {
	for _, d := range []*partlyDoubtingDeleter{
		{reason: image.Errorf(image.Unavailable, "No node has the store.")},
		{reason: errors.New("no proof"), delay: 22 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, twin := sqltest.New(t, time.Minute), image.Image{ID: "twin", Status: image.Active, Visibility: image.Private}
			for _, id := range []string{"a", "b", "c", "d", "e", "f", "last"} {
				testkit.Must(t, s.AbortUpload(t.Context(), beginUpload(t, s, id, "main").Token, false))
				twin.Locations = append(twin.Locations, image.Location{URL: secret.Text("file:///moved/" + id), Status: "active"})
			}
			_, err := s.Create(t.Context(), twin)
			testkit.Must(t, err)
			r, began := newReaper(s, nil), time.Now()
			r.Deleter = d
			rep, err := r.RunOnce(t.Context())
			if err != nil || time.Since(began) > 3*d.delay || d.delay == 0 && (rep.Done != 1 || len(r.Doubts()) != 6) {
				t.Errorf("%v: %+v with %d doubts after %v: %v", d.reason, rep, len(r.Doubts()), time.Since(began), err)
			}
		})
	}
}
