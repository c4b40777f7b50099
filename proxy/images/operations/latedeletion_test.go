package operations

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// The unlink of one node hangs for more than a day. Another node deletes the file, and a new image gets the id after a purge.
func TestNameStaysBlockedForLateDeletion(t *testing.T) {
	for _, stillHangs := range []bool{true, false} {
		b, ctx := newBench(t, nil), t.Context()
		b.fill(b.queued(nil), "the purger skips empty databases", true)
		m := b.fill(b.queued(nil), "first", true)
		_, err := b.reg.Update(ctx, m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
		testkit.Must(t, err)
		up, err := b.reg.ReleaseObject(ctx, m.ID, m.Locations[0].Metadata[image.StoreKey], "stalled", m.Locations[0].URL)
		testkit.Must(t, err)
		if may, err := b.reg.ReapUpload(ctx, up.Token); err != nil || may != registry.DeleteObject {
			t.Fatalf("%v, %v", may, err)
		}
		b.reap()
		b.db().Exec("UPDATE glimpse_names SET blocked_until = 1")
		if stillHangs {
			testkit.Must(t, b.db().ExtendNameRest(ctx, m.ID))
		}
		_, err = b.db().PurgeDeleted(ctx, 0, true)
		testkit.Must(t, err)
		_, err = b.db().PurgeLeftovers(ctx, 0)
		testkit.Must(t, err)
		b.fill(b.queued(func(again *image.Image) { again.ID = m.ID }), "second", !stillHangs)
	}
}
