package offline

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/image"
)

func results(all ...any) []any { return all }

// answers returns all that a download asks.
func answers(ctx context.Context, images registry.Images, r registry.Registry, id string, location int64) [][]any {
	return [][]any{
		results(images.Get(ctx, id)), results(r.Members(ctx, id)), results(r.Member(ctx, id, id)), results(r.Member(ctx, id, "stranger")),
		results(r.LoadPin(ctx, location)), results(r.VerifiedContent(ctx, location)), results(r.Holder(ctx, location)),
	}
}

func (s *site) expectAnswersOfDatabase(id string, location int64, when string) {
	s.t.Helper()
	ctx, cut := s.t.Context(), s.cutOff()
	got := answers(ctx, s.newCache(cut), cut, id, location)
	want := answers(ctx, s.db.DB.Images, s.db.DB.Registry, id, location)
	if !reflect.DeepEqual(got, want) {
		s.t.Errorf("%s:\ngot  %+v\nwant %+v", when, got, want)
	}
}

func TestRestartedNodeKnowsTheImagesOfItsStore(t *testing.T) {
	s, ctx := newSite(t, "sqlite"), t.Context()
	s.upload()
	id, location := s.upload()
	far, unread := s.create("northeast", "file:///far/ID"), s.create("east", "rbd://fsid/images/ID/snap")
	s.compare()
	s.crash()
	s.expectAnswersOfDatabase(id, location, "after a crash")
	s.expect(far.ID, false, "in another store")
	cut := s.cutOff()
	if b, _, err := cut.ManifestSegment(ctx, id, 1); !bytes.Equal(b, []byte{0, 0xff}) {
		t.Errorf("manifest: %x, %v", b, err)
	}
	if _, _, err := cut.LoadPin(registry.WithCurrentFacts(ctx), location); !isOutage(err) {
		t.Errorf("an audit got a saved pin: %v", err)
	}
	for _, version := range []string{"first", "second"} {
		if p, err := cut.SavePin(ctx, registry.Pin{LocationID: unread.Locations[0].ID, Validator: version}); p.Validator != "first" {
			t.Errorf("%s read: %+v, %v", version, p, err)
		}
	}
}

func TestChangesWithoutInvalidationAreFound(t *testing.T) {
	onEngines(t, func(t *testing.T, s *site) {
		id, location := s.upload()
		s.compare()
		for _, change := range []string{
			"UPDATE image_members SET member = 'stranger'", "UPDATE image_members SET deleted = 1", "UPDATE images SET visibility = 'private'",
			"UPDATE images SET status = 'deactivated'", "UPDATE image_properties SET value = 'b'", "UPDATE glimpse_location SET bad = 1",
			"INSERT INTO image_tags (image_id, value, created_at, deleted) SELECT id, 'new', created_at, 0 FROM images",
			"UPDATE glimpse_content SET hash = 'cd'", "UPDATE image_locations SET value = 'file:///east/other'",
		} {
			s.exec(change)
			s.compare()
			s.crash()
			s.expectAnswersOfDatabase(id, location, change)
		}
		s.reported = nil
		s.exec("UPDATE images SET deleted = 1")
		s.compare()
		s.step(t.Context()) // removes the manifest
		s.crash()
		s.expect(id, false, "deleted")
		if names, _ := s.disk.ReadDir(s.next.Dir); len(names) != 1 || len(s.reported) != 1 {
			t.Errorf("files: %v; reported changes: %v", names, s.reported)
		}
	})
}

func TestReadsDoNotGrowWithEachImage(t *testing.T) {
	s := newSite(t, "sqlite")
	for range batchImages + 1 {
		s.upload()
	}
	expectReads := func(when string, most, images int) {
		s.reads = 0
		if s.compare(); s.reads > most || len(s.images) != images {
			t.Errorf("%s: %d reads, %d images", when, s.reads, len(s.images))
		}
	}
	expectReads("at first", 10, batchImages+1)
	s.crash()
	expectReads("after a restart", 1, batchImages+1)
	s.Stores = func() []string { return nil }
	expectReads("without a store in the zone", 0, 0)
	if names, _ := s.disk.ReadDir(s.next.Dir); len(names) > 0 {
		t.Errorf("files remain: %v", names)
	}
}

func TestSavedImagesAreLimited(t *testing.T) {
	s := newSite(t, "sqlite")
	usual, _ := s.upload()
	huge, _ := s.upload()
	wordy, _ := s.upload()
	s.exec("UPDATE images SET size = 1 << 50 WHERE id = '" + huge + "'")
	s.exec("UPDATE image_properties SET value = HEX(ZEROBLOB(3 << 20)) WHERE image_id = '" + wordy + "'")
	s.compare()
	s.expect(usual, true, "usual")
	s.expect(huge, false, "too much data")
	s.expect(wordy, false, "too large a record")
	s.reads = 0
	if s.compare(); s.reads != 1 {
		t.Errorf("%d reads without a change", s.reads)
	}
}

func TestNothingExtendsTheGrace(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	for _, c := range []struct {
		name   string
		jump   time.Duration
		boots  bool
		serves bool
	}{
		{"restart", 0, false, true},
		{"boot", 0, true, true},
		{"clock goes back", -30 * time.Minute, false, true},
		{"clock goes back at a boot", -30 * time.Minute, true, false},
		{"long time without power", 30 * time.Minute, true, false},
	} {
		s.compare()
		s.pass(40 * time.Minute)
		testkit.Must(t, s.writeState())
		s.clock.Wall = s.clock.Wall.Add(c.jump)
		if c.boots {
			s.clock.Boot, s.clock.Uptime = c.name, 0
		}
		s.crash()
		s.pass(19 * time.Minute)
		s.expect(id, c.serves, c.name)
		s.pass(time.Minute)
		s.expect(id, false, c.name+", after the grace")
		s.crash()
		if _, ok := s.StartOffline(); ok {
			t.Errorf("%s: the node starts after the grace", c.name)
		}
	}
}

func TestFilesOfOthersAreNotTrusted(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	for name, change := range map[string]func(){
		"another URL":             func() { s.next.Login += "2" },
		"another node":            func() { s.next.NodeID += "2" },
		"another database":        func() { s.SetDatabase(t.Context(), []byte("other")) },
		"another version has run": func() { s.next.Epoch++ },
	} {
		s.compare()
		s.crash()
		s.expect(id, true, "before "+name)
		change()
		for range 2 {
			s.crash()
			s.expect(id, false, name)
		}
	}
}

func TestAcknowledgedInvalidationSurvivesCrash(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	other, _ := s.upload()
	for range 10 {
		s.compare()
		late := missingFile{name: s.nameLocked(imagePrefix, id), of: s.images[id]}
		s.failWith(faultfs.Create, syscall.ENOSPC)
		testkit.Must(t, s.Invalidate(t.Context(), strings.ToUpper(id)))
		testkit.Must(t, s.saveImage(t.Context(), late))
		s.crash()
		s.expect(id, false, "invalidated")
		s.expect(other, true, "unchanged")
	}
}

func (s *site) failWith(failing faultfs.Op, err error) {
	s.faults.SetRule(func(op faultfs.Op, _ string) error {
		if op == failing {
			return err
		}
		return nil
	})
}

func TestInvalidationOvertakesRead(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	s.Database = slowFacts{s.Database, func() { testkit.Must(t, s.Invalidate(t.Context(), id)) }}
	s.compare()
	s.expect(id, false, "after the old read")
	s.Database = s.db.BulkReads()
	s.step(t.Context())
	s.expect(id, true, "after the next step")
}

func TestSickFolderConfirmsNothing(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	s.compare()
	s.failWith(faultfs.Remove, syscall.EIO)
	s.exec("UPDATE images SET deleted = 1")
	for range 2 {
		if err := s.Invalidate(t.Context(), id); !errors.Is(err, syscall.EIO) {
			t.Errorf("invalidation: %v", err)
		}
	}
	s.pass(time.Hour)
	s.compare()
	s.crash()
	s.expect(id, false, "a grace after the deletion")
}

func TestSilentFolderDelaysOnlyInvalidationsOfItsFiles(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	other, _ := s.upload()
	s.compare()
	synctest.Test(t, func(t *testing.T) {
		r, answers := openWithClock(s.next, s.now), make(chan struct{})
		defer close(answers)
		s.faults.SetRule(func(faultfs.Op, string) error { <-answers; return nil })
		first, began := r.Invalidate(t.Context(), id), time.Now()
		second := r.Invalidate(t.Context(), id)
		testkit.Must(t, r.Invalidate(t.Context(), "not saved"))
		if _, _, ok := r.Record(other); !ok || first == nil || second == nil || time.Since(began) > 0 {
			t.Errorf("other record: %t; invalidations: %v, %v after %s", ok, first, second, time.Since(began))
		}
	})
}

func TestOnlySuccessfulWritesRemoveSavedRecords(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	for name, write := range map[string]func(registry.Registry) error{
		"member": func(r registry.Registry) error { return r.RemoveMember(t.Context(), id, id) },
		"record": func(r registry.Registry) error {
			_, err := r.Update(t.Context(), id, func(m *image.Image) error { m.MinRAM++; return nil })
			return err
		},
	} {
		s.compare()
		cache := s.newCache(s.db.DB.Images)
		if err := write(cache.WithInvalidation(s.cutOff())); !isOutage(err) {
			t.Fatal(err)
		}
		s.expect(id, true, name+" during an outage")
		testkit.Must(t, write(cache.WithInvalidation(s.db.DB.Registry)))
		s.crash()
		s.expect(id, false, name)
	}
}

func TestOutageUndoesNoChangeThatWasRead(t *testing.T) {
	s := newSite(t, "sqlite")
	id, location := s.upload()
	for i, change := range []string{"SELECT 1", "UPDATE image_members SET deleted = 1", "UPDATE images SET visibility = 'private'", "UPDATE images SET deleted = 1"} {
		s.compare()
		s.exec(change)
		answers(t.Context(), s.newCache(s.db.DB.Images),
			s.WithFallback(s.db.DB.Registry, func() bool { return true }), id, location)
		s.expect(id, i == 0, change)
	}
}

func TestFilesHaveNoCredentials(t *testing.T) {
	s := newSite(t, "sqlite")
	secrets := []string{"s3://key:s3cret@host/bucket/foreign", "swift+https://user:s3cret@host/v3/images/ID", "https://host/s3cret/ID"}
	onlySecret, m := s.create("east", secrets...), s.create("east", append(secrets, "s3://key:s3cret@host/bucket/ID")...)
	s.Records.Remember("cluster", func() (string, error) { return "s3cret", nil })
	s.compare()
	s.expect(onlySecret.ID, true, "from the memory")
	s.crash()
	s.expect(onlySecret.ID, false, "without a usable location")
	if got, _, _ := s.Record(m.ID); len(got.Locations) != 1 || got.Locations[0].URL.Reveal() != "s3://host/bucket/"+m.ID {
		t.Errorf("locations: %+v", got.Locations)
	}
	if b, err := vfs.ReadFile(s.disk, s.path(stateFile), 1<<20); err != nil || bytes.Contains(b, []byte("s3cret")) {
		t.Errorf("state: %q, %v", b, err)
	}
	s.compare()
	s.expectAnswersOfDatabase(m.ID, m.Locations[0].ID, "with the database again")
}

func TestDamagedFilesAreOutagesAndGetReplaced(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	download := func() error {
		s.crash()
		cut := s.cutOff()
		_, err := s.newCache(cut).Get(t.Context(), id)
		if err == nil {
			_, _, err = cut.ManifestSegment(t.Context(), id, 0)
		}
		return err
	}
	s.compare()
	for _, name := range []string{s.nameLocked(manifestPrefix, id), s.nameLocked(imagePrefix, id), stateFile} {
		f, err := s.disk.OpenForAppend(s.path(name))
		testkit.Must(t, err)
		f.Write([]byte{0})
		testkit.Must(t, f.Sync())
		if err := download(); !isOutage(err) {
			t.Errorf("%s: %v", name, err)
		}
		s.compare()
		testkit.Must(t, download())
	}
}

func TestNewLoginKeepsRecordsForNextStart(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	s.compare()
	s.next.Login += "2"
	s.SetLogin(t.Context(), s.next.Login)
	s.compare()
	s.crash()
	s.expect(id, true, "after a start with the new login")
}

func TestRecordsThatMissedInvalidationsAreNotServed(t *testing.T) {
	s := newSite(t, "sqlite")
	id, _ := s.upload()
	for _, lease := range []time.Duration{0, time.Millisecond, time.Second} {
		s.state.Informed, s.next.Lease = false, lease // as 0.6.0 writes the state
		s.compare()
		for range 2 {
			s.crash()
			s.expect(id, lease == time.Second, "saved by 0.6.0 with the lease "+lease.String())
			if _, ok := s.StartOffline(); !ok {
				t.Errorf("lease %s: the node does not start", lease)
			}
		}
		s.compare()
		s.crash()
		s.expect(id, true, "saved again with the lease "+lease.String())
	}
}

func TestChangesBeforeHeartbeatAreFound(t *testing.T) {
	s, isLive := newSite(t, "sqlite"), false
	s.IsLive = func() bool { return isLive }
	id, _ := s.upload()
	s.compare()
	s.exec("UPDATE images SET deleted = 1")
	isLive = true
	s.step(t.Context())
	s.expect(id, false, "after the heartbeat")
}
