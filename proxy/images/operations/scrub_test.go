package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestDelayedDeleteKeepsTheDataUntilScrubTime(t *testing.T) {
	b := newBench(t, func(s *settings) { s.DelayedDelete = true })
	restored, err := b.upload(b.queued(nil), strings.NewReader("one"), -1)
	testkit.Must(t, err)
	scrubbed, err := b.upload(b.queued(nil), strings.NewReader("two"), -1)
	testkit.Must(t, err)
	for _, m := range []image.Image{restored, scrubbed, b.queued(nil)} { // the last one has no data
		testkit.Must(t, b.Deleter.Delete(t.Context(), m))
		if _, err := b.reg.Get(t.Context(), m.ID); image.KindOf(err) != image.NotFound {
			t.Errorf("users still see a deleted image: %v", err)
		}
	}
	if r, err := b.Deleter.Scrub(t.Context(), time.Hour); err != nil || r.Done != 0 || b.store.Len() != 2 {
		t.Errorf("before scrub_time: %+v %v, %d objects", r, err, b.store.Len())
	}
	if _, err := b.reg.RestoreImage(t.Context(), restored.ID); err != nil {
		t.Fatal(err)
	}
	if r, err := b.Deleter.Scrub(t.Context(), 0); err != nil || r.Done != 1 || b.store.Len() != 1 {
		t.Errorf("after scrub_time: %+v %v, %d objects", r, err, b.store.Len())
	}
	m, err := b.reg.Get(t.Context(), restored.ID)
	testkit.Must(t, err)
	if got, err := b.read(m); err != nil || string(got) != "one" {
		t.Errorf("the restored image: %q %v", got, err)
	}
}

// bulkWitness records for each decision about an object whether it may share a scan of the locations.
type bulkWitness struct {
	registry.Registry
	shared []bool
}

func (w *bulkWitness) ReapUpload(ctx context.Context, token string) (registry.Disposal, error) {
	w.shared = append(w.shared, registry.IsBulkDeletion(ctx))
	return w.Registry.ReapUpload(ctx, token)
}

// A shared scan can be a minute old. A user's deletion gets its own one.
func TestOnlyTheScrubberSharesAScan(t *testing.T) {
	for _, delayed := range []bool{false, true} {
		witness := &bulkWitness{}
		b := newBench(t, func(s *settings) {
			witness.Registry = s.Registry
			s.Registry, s.DelayedDelete = witness, delayed
		})
		m, err := b.upload(b.queued(nil), strings.NewReader("data"), -1)
		testkit.Must(t, err)
		testkit.Must(t, b.Deleter.Delete(t.Context(), m))
		_, err = b.Deleter.Scrub(t.Context(), 0)
		if err != nil || b.store.Len() != 0 || !slices.Equal(witness.shared, []bool{delayed}) {
			t.Errorf("delayed: %t; shared: %v, %d objects: %v", delayed, witness.shared, b.store.Len(), err)
		}
	}
}

// cloggedScrubs has scrubMost old images whose transactions end with err.
type cloggedScrubs struct {
	Registry
	err      error
	attempts atomic.Int64
}

func (c *cloggedScrubs) PendingDeletes(ctx context.Context, age time.Duration, n int) (ids []string, _ error) {
	for i := range scrubMost {
		ids = append(ids, fmt.Sprint("old", i))
	}
	newer, err := c.Registry.PendingDeletes(ctx, age, n-scrubMost)
	return append(ids, newer...), err
}

func (c *cloggedScrubs) FinishDelete(ctx context.Context, id string, age time.Duration) (image.Image, error) {
	if !strings.HasPrefix(id, "old") {
		return c.Registry.FinishDelete(ctx, id, age)
	}
	c.attempts.Add(1)
	return image.Image{}, c.err
}

func TestFailingImagesWaitLongerAndBlockNoScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(s *settings) { s.DelayedDelete = true })
		m, err := b.upload(b.queued(nil), strings.NewReader("one"), -1)
		testkit.Must(t, err)
		testkit.Must(t, b.Deleter.Delete(t.Context(), m))
		db := &cloggedScrubs{Registry: b.cfg.Registry, err: errors.New("the row is damaged")}
		b.Deleter.registry = db
		for run := range 48 {
			r, err := b.Deleter.Scrub(t.Context(), 0)
			if !errors.Is(err, db.err) || r.Kept != scrubMost || run > 0 && b.store.Len() > 0 {
				t.Fatalf("run %d: %+v, %d objects, %v", run, r, b.store.Len(), err)
			}
			time.Sleep(5 * time.Minute)
		}
		db.err = image.Errorf(image.NotFound, "The image is gone.")
		time.Sleep(maxScrubPause)
		if _, err := b.Deleter.Scrub(t.Context(), 0); err != nil || db.attempts.Load() > 12*scrubMost {
			t.Errorf("%d attempts: %v", db.attempts.Load(), err)
		}
	})
}
