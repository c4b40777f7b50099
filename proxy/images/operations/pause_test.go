package operations

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// located returns an image with a location that a user has added.
func (b *bench) located(url secret.Text) image.Image {
	b.t.Helper()
	m := b.queued(nil)
	m, err := b.reg.Update(b.t.Context(), m.ID, func(m *image.Image) error {
		m.Status, m.Size, m.Locations = image.Active, new(int64(4)), []image.Location{image.LocationIn("main", url)}
		m.Locations[0].Status = "active"
		return nil
	})
	testkit.Must(b.t, err)
	return m
}

// watchedDeletes fails the test if an object of a user is deleted with the credentials of the store.
type watchedDeletes struct {
	backends.Store
	t *testing.T
}

func (s watchedDeletes) Delete(ctx context.Context, at backends.Locator) error {
	if at.IsOwn() && strings.Contains(at.Reveal(), "/of-user") {
		s.t.Error("the store has used its own credentials")
	}
	return s.Store.Delete(ctx, at)
}

func TestDeletionsOfAPauseAreMadeUp(t *testing.T) {
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = watchedDeletes{c.Stores[0].Backend, t} })
	db := b.reg.Registry.(*sqltest.Store)
	_, err := db.InitSetting(t.Context(), "secret", "00")
	testkit.Must(t, errors.Join(err, db.Join(t.Context(), "killed"), db.Join(t.Context(), "n1")))
	for _, key := range []string{"of-user", "of-users", "of-user-again"} {
		b.store.Replace(key, []byte("data"))
	}
	for _, m := range []image.Image{
		b.filled([]byte("uploaded")), b.foreign([]byte("of a Glance"), nil), b.located("mem://m/of-user"),
		b.located("mem://m/of-users"), b.located("mem://m/of-users"), b.located("mem://m/of-user-again"),
	} {
		testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	}
	again := b.located("mem://m/of-user-again")
	if n := b.store.Len(); n != 5 {
		t.Fatalf("%d objects are left during the pause", n)
	}
	_, err = db.Claim(t.Context())
	testkit.Must(t, err)
	b.reap()
	if _, err := b.read(again); err != nil || b.store.Len() != 1 {
		t.Errorf("%d objects are left after the pause, and the one in use: %v", b.store.Len(), err)
	}
}

func TestDeadUploadEndsAndIsRepeatedBeforeTheClaim(t *testing.T) {
	b, ctx := newBench(t, nil), t.Context()
	db := b.reg.Registry.(*sqltest.Store)
	m := b.queued(nil)
	_, err := db.InitSetting(ctx, "secret", "00")
	testkit.Must(t, errors.Join(err, db.Join(ctx, "n1")))
	dead, err := db.BeginUpload(ctx, m.ID, "main", "n1")
	testkit.Must(t, err)
	key := m.ID + "-" + dead.Token
	testkit.Must(t, db.SaveLocator(ctx, dead.Token, secret.Text("mem://m/"+key)))
	b.store.Replace(key, []byte("of the original"))
	db.ExpireUploadLeases()
	reaper := registry.Reaper{Uploads: db, Deleter: b.Deleter, Log: slog.New(slog.DiscardHandler)}
	for range 3 {
		if _, err := reaper.RunOnce(ctx); !errors.Is(err, registry.ErrCopiedDatabase) {
			t.Errorf("the reaper: %v", err)
		}
		db.PassDays()
	}
	if m, err = db.Get(ctx, m.ID); err != nil || m.Status != image.Queued || b.store.Len() != 1 {
		t.Fatalf("the image is %s, and %d objects are left: %v", m.Status, b.store.Len(), err)
	}
	m, err = b.upload(m, strings.NewReader("again"), 5)
	testkit.Must(t, err)
	_, err = db.Claim(ctx)
	testkit.Must(t, err)
	b.reap()
	db.PassDays() // a complete object of an expired upload stays for days
	b.reap()
	if data, err := b.read(m); string(data) != "again" || b.store.Len() != 1 {
		t.Errorf("after the claim, %d objects are left, and the image has %q: %v", b.store.Len(), data, err)
	}
}

// Every object must stay for another reason, which stands in another table. Each set of these tables is empty once.
func TestHalfLoadedDatabaseDeletesNothing(t *testing.T) {
	b, ctx := newBench(t, nil), t.Context()
	db := b.reg.Registry.(*sqltest.Store)
	_, err := db.InitSetting(ctx, "secret", "00")
	testkit.Must(t, errors.Join(err, db.Join(ctx, "n1")))
	held := func(m image.Image) image.Image {
		testkit.Must(t, db.HoldImage(ctx, m.ID, "host", false))
		return m
	}
	deletedLater, delayed := held(b.filled([]byte("deleted during the load"))), held(b.filled([]byte("delayed")))
	_, err = db.Update(ctx, delayed.ID, func(m *image.Image) error { return m.SetStatus(image.PendingDelete) })
	testkit.Must(t, err)
	shared := b.filled([]byte("both"))
	b.located(shared.Locations[0].URL)
	for _, m := range []image.Image{shared, held(b.filled([]byte("held"))), held(b.foreign([]byte("held, of a Glance"), nil))} {
		testkit.Must(t, b.Deleter.Delete(ctx, m))
	}
	expired, err := db.BeginUpload(ctx, b.queued(nil).ID, "main", "n1")
	testkit.Must(t, err)
	key := expired.ImageID + "-" + expired.Token
	testkit.Must(t, db.SaveLocator(ctx, expired.Token, secret.Text("mem://m/"+key)))
	b.store.Replace(key, []byte("complete"))
	b.store.Replace("orphan", []byte("orphan"))
	testkit.Must(t, db.AddOrphan(ctx, expired.ImageID, "main", "n1", "mem://m/orphan"))
	db.Exec("UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
	b.reap()
	const objects = 7

	tables := []string{"images", "image_locations", "glimpse_uploads", "glimpse_holds", "glimpse_kept_objects", "glimpse_setting"}
	for set := range 1 << len(tables) {
		var empty []string
		clone := db.Copy()
		_, err := clone.Claim(ctx) // it stands for the original
		testkit.Must(t, errors.Join(err, clone.Join(ctx, "n1")))
		for i, table := range tables {
			if set>>i&1 == 1 {
				empty = append(empty, table)
				clone.Exec("CREATE TABLE later_"+table+" AS SELECT * FROM "+table, "DELETE FROM "+table)
			}
		}
		twin := newBench(t, func(c *settings) { c.Registry, c.Stores[0].Backend, c.DelayedDelete = clone, b.store, true })
		work := func() error {
			reaper := registry.Reaper{Uploads: clone, Deleter: twin.Deleter, Log: slog.New(slog.DiscardHandler)}
			_, rerr := reaper.RunOnce(ctx)
			_, serr := twin.Deleter.Scrub(ctx, 0)
			_, perr := clone.PurgeLeftovers(ctx, registry.HoldLife)
			if n := b.store.Len(); n != objects {
				t.Fatalf("%d of %d objects are left; empty were %v", n, objects, empty)
			}
			return errors.Join(rerr, serr, perr)
		}
		if m, err := clone.Get(ctx, deletedLater.ID); err == nil {
			twin.Deleter.delayedDelete = false
			testkit.Must(t, twin.Deleter.Delete(ctx, m))
			twin.Deleter.delayedDelete = true
		}
		if err := work(); !errors.Is(err, registry.ErrPaused) {
			testkit.Must(t, err)
		}
		for _, table := range empty {
			clone.Exec("INSERT OR REPLACE INTO " + table + " SELECT * FROM later_" + table)
		}
		testkit.Must(t, work())
		if _, found, err := clone.VerifiedContent(ctx, shared.Locations[0].ID); err != nil || !found {
			t.Fatalf("the purger has removed a hash (%v); empty were %v", err, empty)
		}
	}
}
