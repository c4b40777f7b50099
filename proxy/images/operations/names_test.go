package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func (b *bench) db() *sqltest.Store { return b.reg.Registry.(*sqltest.Store) }

// fill uploads a text, and checks the name of its object.
func (b *bench) fill(m image.Image, text string, hasPublicName bool) image.Image {
	b.t.Helper()
	m, err := b.upload(m, strings.NewReader(text), -1)
	testkit.Must(b.t, err)
	if (object(m) == m.ID) != hasPublicName {
		b.t.Errorf("image %s has the object %s", m.ID, object(m))
	}
	return m
}

// crash simulates a node that fails between the commit in the store and the activation.
func (b *bench) crash(m image.Image) {
	b.t.Helper()
	b.reg.before = image.Errorf(image.Unavailable, "away")
	if _, err := b.upload(m, strings.NewReader("unacknowledged"), -1); err == nil {
		b.t.Fatal("the upload has succeeded")
	}
	b.reg.before = nil
	b.db().ExpireUploadLeases()
	b.checkStored(m.ID, "unacknowledged")
}

// reapForDays lets the reaper delete all that it would ever delete.
func (b *bench) reapForDays() {
	b.t.Helper()
	for range 3 {
		b.reap()
		b.db().PassDays()
	}
}

// checkStored compares the content of an object. "": the object does not exist.
func (b *bench) checkStored(key, want string) {
	b.t.Helper()
	var got []byte
	r, err := b.store.Open(b.t.Context(), locator(key), "", 0, -1)
	if err == nil {
		got, err = io.ReadAll(r)
	}
	if string(got) != want || err != nil && !errors.Is(err, backends.ErrNotFound) {
		b.t.Errorf("the object has %q, want %q: %v", got, want, err)
	}
}

func withSecondStore(second *mem.Store) func(*settings) {
	return func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: second})
	}
}

// copyTo copies an image to the store second, and checks the name of its object.
func (b *bench) copyTo(id string, hasPublicName bool) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	testkit.Must(b.t, b.Copier.Copy(b.t.Context(), m, "second", nil))
	m, err = b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	if key := origin.ObjectKey(m.Locations[1].URL); (key == id) != hasPublicName {
		b.t.Errorf("the copy of %s has the key %s", id, key)
	}
	return m
}

func TestNameIsFreeAfterAFailureOrADeletion(t *testing.T) {
	b := newBench(t, withSecondStore(mem.New("s")))
	m := b.queued(nil)
	if _, err := b.upload(m, iotest.TimeoutReader(strings.NewReader("cut")), 100); err == nil {
		t.Fatal("a cut upload has succeeded")
	}
	b.fill(m, "first", true)
	for range 2 {
		testkit.Must(t, b.Deleter.DeleteFromStore(t.Context(), b.copyTo(m.ID, true), "second"))
	}
	m = b.copyTo(m.ID, true)
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	b.clean(m.ID)

	_, err := b.db().PurgeDeleted(t.Context(), 0, true)
	testkit.Must(t, err)
	b.fill(b.queued(func(again *image.Image) { again.ID = m.ID }), "second", true)
	b.reapForDays()
	b.checkStored(m.ID, "second")
}

// A Glance has deleted the image and its data, purged its rows, and then uploads an image with the same id.
func TestOldUploadsDoNotDeleteImageWithTheSameID(t *testing.T) {
	for name, earlier := range map[string]func(*bench, image.Image){
		"acknowledged":   func(b *bench, m image.Image) { b.fill(m, "old", true) },
		"unacknowledged": (*bench).crash,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, nil)
			m := b.queued(nil)
			earlier(b, m)
			testkit.Must(t, b.store.Delete(t.Context(), locator(m.ID)))
			b.db().Exec("DELETE FROM image_locations", "DELETE FROM image_properties", "DELETE FROM images")
			b.reap()
			b.queued(func(again *image.Image) { again.ID = m.ID })
			b.db().Exec("UPDATE images SET status = 'saving'")
			b.store.Replace(m.ID, []byte("new"))
			b.reapForDays()
			b.activateAsGlance(m.ID)
			b.reapForDays()
			b.checkStored(m.ID, "new")
		})
	}
}

func (b *bench) activateAsGlance(id string) {
	b.db().Exec("UPDATE images SET status = 'active'")
	b.db().Exec("INSERT INTO image_locations (image_id, value, meta_data, status, created_at, deleted)" +
		" VALUES ('" + id + "', 'mem://m/" + id + "', '{}', 'active', '2026-01-01 00:00:00', 0)")
}

func TestUnacknowledgedObjectStaysForDays(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.crash(m)
	b.reap()
	b.checkStored(m.ID, "unacknowledged")
	m = b.fill(m, "repeated", false)
	b.reapForDays()
	b.checkStored(m.ID, "")
	b.checkStored(object(m), "repeated")
}

// In Swift, a Glance could replace the object just after the node has compared its identity.
func TestUnacknowledgedObjectWaitsForGlance(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.crash(m)
	b.reap()
	for _, status := range []string{"saving", "uploading", "importing"} {
		b.db().Exec("UPDATE images SET status = '" + status + "'")
		b.reapForDays()
		b.checkStored(m.ID, "unacknowledged")
	}
	b.activateAsGlance(m.ID)
	b.reapForDays()
	b.checkStored(m.ID, "unacknowledged")
}

// The other writer has a database of its own, so only the identity protects its object.
func TestObjectOfAnotherWriterStays(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.crash(m)
	b.store.Replace(m.ID, []byte("foreign"))
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	b.reapForDays()
	b.checkStored(m.ID, "foreign")

	m = b.queued(nil)
	b.store.Replace(m.ID, []byte("earlier"))
	testkit.Must(t, b.Deleter.Delete(t.Context(), b.fill(m, "ours", false)))
	b.reapForDays()
	b.checkStored(m.ID, "earlier")
}

// The reaper of 0.3.0 finds nothing at the private locator, and calls the upload clean.
func TestNameIsCleanedAfterAnEarlierVersion(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.crash(m)
	b.db().Exec("UPDATE glimpse_uploads SET state = 'clean'", "UPDATE images SET status = 'queued'")
	b.reap()
	b.checkStored(m.ID, "unacknowledged")
	b.reapForDays()
	b.clean(m.ID)
}

// hookedClaims calls functions around the next ClaimName.
type hookedClaims struct {
	registry.Registry
	before, after func(token string)
}

func (r *hookedClaims) ClaimName(ctx context.Context, token string, name registry.PublicName) error {
	before, after := r.before, r.after
	r.before, r.after = nil, nil
	if before != nil {
		before(token)
	}
	err := r.Registry.ClaimName(ctx, token, name)
	if after != nil {
		after(token)
	}
	return err
}

// newHookedBench returns a bench that renews no leases.
func newHookedBench(t *testing.T, second *mem.Store) (*bench, *hookedClaims) {
	hooks := &hookedClaims{}
	b := newBench(t, func(c *settings) {
		withSecondStore(second)(c)
		hooks.Registry, c.Registry = c.Registry, hooks
	})
	b.reg.renewErr = image.Errorf(image.Unavailable, "stalled")
	return b, hooks
}

func TestStalledUploadGetsNoName(t *testing.T) {
	b, hooks := newHookedBench(t, mem.New("s"))
	m := b.queued(nil)
	hooks.before = func(token string) { testkit.Must(t, b.reg.AbortUpload(t.Context(), token, false)) }
	hooks.after = func(string) { b.fill(m, "repeated", true) }
	if _, err := b.upload(m, strings.NewReader("late"), -1); image.KindOf(err) != image.Gone {
		t.Errorf("the stalled upload: %v", err)
	}
	b.reapForDays()
	b.checkStored(m.ID, "repeated")
}

func TestNameRestsWhileAStalledNodeMayUseIt(t *testing.T) {
	t.Run("writer", func(t *testing.T) {
		b, hooks := newHookedBench(t, mem.New("s"))
		m := b.queued(nil)
		hooks.after = func(string) {
			b.db().ExpireUploadLeases()
			b.reap()
			b.fill(m, "repeated", false)
		}
		if _, err := b.upload(m, strings.NewReader("late"), -1); err == nil {
			t.Error("the stalled upload has succeeded")
		}
		b.checkStored(m.ID, "")
	})
	t.Run("deleter", func(t *testing.T) {
		b := newBench(t, withSecondStore(mem.New("s")))
		m := b.copyTo(b.fill(b.queued(nil), "data", true).ID, true)
		_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations = m.Locations[:1]; return nil })
		testkit.Must(t, err)
		up, err := b.reg.ReleaseObject(t.Context(), m.ID, "second", "stalled", m.Locations[1].URL)
		testkit.Must(t, err)
		const permission = registry.DeleteObject | registry.HasTwin | registry.NeedsOtherCopy
		if may, err := b.reg.ReapUpload(t.Context(), up.Token); err != nil || may != permission {
			t.Fatalf("%v, %v", may, err)
		}
		b.reap()
		testkit.Must(t, b.Deleter.DeleteFromStore(t.Context(), b.copyTo(m.ID, false), "second"))
		b.db().Exec("UPDATE glimpse_names SET blocked_until = 1")
		b.copyTo(m.ID, true)
	})
}

// The location of a lost object is removed. Before its upload is released, a new copy has claimed the name.
func TestLostObjectIsNotDeletedAfterItsNameWasClaimed(t *testing.T) {
	second := mem.New("s")
	b, hooks := newHookedBench(t, second)
	m := b.copyTo(b.fill(b.queued(nil), "data", true).ID, true)
	lost := m.Locations[1].URL
	testkit.Must(t, second.Delete(t.Context(), backends.NewLocator(lost.Reveal())))
	b.db().Exec("UPDATE image_locations SET deleted = 1, status = 'deleted' WHERE value LIKE 'mem://s/%'")
	hooks.after = func(string) {
		up, err := b.reg.ReleaseObject(t.Context(), m.ID, "second", "n2", lost)
		testkit.Must(t, err)
		if may, err := b.reg.ReapUpload(t.Context(), up.Token); err != nil || may != registry.KeepObject {
			t.Errorf("%v, %v", may, err)
		}
	}
	b.copyTo(m.ID, true)
}

func TestCopyLeavesTheNameToAnImportOfGlance(t *testing.T) {
	b := newBench(t, withSecondStore(mem.New("s")))
	m := b.fill(b.queued(nil), "data", true)
	_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.Properties = map[string]string{"os_glance_importing_to_stores": "second", "os_glance_import_task": "of-glance"}
		return nil
	})
	testkit.Must(t, err)
	b.copyTo(m.ID, false)
}

// Two Swift stores with the same container and reference have equal URLs, so only one object can have the name.
func TestStoresWithEqualURLsDoNotShareAName(t *testing.T) {
	second := mem.New("m")
	b := newBench(t, withSecondStore(second))
	m := b.copyTo(b.fill(b.queued(nil), "data", true).ID, false)
	testkit.Must(t, b.Deleter.DeleteFromStore(t.Context(), m, "main"))
	if b.store.Len() != 0 || second.Len() != 1 {
		t.Errorf("the stores have %d and %d objects", b.store.Len(), second.Len())
	}
}

func TestRenameKeepsTheOldObjectForDays(t *testing.T) {
	for name, forget := range map[string]string{"hashed": "SELECT 1", "not hashed": "DELETE FROM glimpse_content"} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, nil)
			m := b.queued(nil)
			b.store.Replace(m.ID, []byte("foreign"))
			m = b.fill(m, "data", false)
			b.db().Exec(forget)
			old, rename := object(m), func() error { return b.Copier.Rename(t.Context(), m, m.Locations[0], nil) }
			if err := rename(); !b.Copier.NeedsRename(m, m.Locations[0]) || !errors.Is(err, registry.ErrNameInUse) {
				t.Errorf("a name that is taken: %v", err)
			}
			testkit.Must(t, b.store.Delete(t.Context(), locator(m.ID)))
			b.store.Damage(old, []byte("DATA"))
			if err := rename(); !errors.Is(err, origin.ErrBadData) || b.store.Len() != 1 {
				t.Errorf("damaged data: %d objects, %v", b.store.Len(), err)
			}
			b.store.Damage(old, []byte("data"))
			testkit.Must(t, rename())

			m, err := b.reg.Get(t.Context(), m.ID)
			testkit.Must(t, err)
			if got, err := b.read(m); err != nil || !bytes.Equal(got, []byte("data")) || len(m.Locations) != 1 || object(m) != m.ID {
				t.Errorf("read %q from %s: %v", got, object(m), err)
			}
			b.reap()
			b.checkStored(old, "data")
			b.db().ExpireUploadLeases()
			b.reap()
			b.checkStored(old, "")
			b.checkStored(m.ID, "data")
		})
	}
}
