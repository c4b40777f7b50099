package operations

import (
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func TestDelayedDeleteKeepsTheDataUntilScrubTime(t *testing.T) {
	b := newBench(t, func(s *settings) { s.DelayedDelete = true })
	restored, err := b.upload(b.queued(nil), strings.NewReader("one"), -1)
	testkit.Must(t, err)
	scrubbed, err := b.upload(b.queued(nil), strings.NewReader("two"), -1)
	testkit.Must(t, err)
	for _, m := range []image.Image{restored, scrubbed, b.queued(nil)} { // the last one has no data
		testkit.Must(t, b.Delete(t.Context(), m))
		if _, err := b.reg.Get(t.Context(), m.ID); image.KindOf(err) != image.NotFound {
			t.Errorf("users still see a deleted image: %v", err)
		}
	}
	if r, err := b.Scrub(t.Context(), time.Hour); err != nil || r.Done != 0 || b.store.Len() != 2 {
		t.Errorf("before scrub_time: %+v %v, %d objects", r, err, b.store.Len())
	}
	if _, err := b.reg.RestoreImage(t.Context(), restored.ID); err != nil {
		t.Fatal(err)
	}
	if r, err := b.Scrub(t.Context(), 0); err != nil || r.Done != 1 || b.store.Len() != 1 {
		t.Errorf("after scrub_time: %+v %v, %d objects", r, err, b.store.Len())
	}
	m, err := b.reg.Get(t.Context(), restored.ID)
	testkit.Must(t, err)
	if got, err := b.read(m); err != nil || string(got) != "one" {
		t.Errorf("the restored image: %q %v", got, err)
	}
}
