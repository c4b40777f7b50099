package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

func (b *bench) current(id string) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	return m
}

// storeAgain does what an audit does with the text "data". The old location stays unless replace is set.
func (b *bench) storeAgain(replace bool) image.Image {
	b.t.Helper()
	m := b.fill(b.queued(nil), "data", true)
	t, err := b.origin.Resolver.ResolveForAudit(b.t.Context(), m, m.Locations[0])
	testkit.Must(b.t, err)
	testkit.Must(b.t, b.Copier.StoreAgain(b.t.Context(), m, m.Locations[0], t, replace, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "data")
		return err
	}))
	return b.current(m.ID)
}

// checkRefusal compares the reason why an image does not get its name.
func (b *bench) checkRefusal(id, store, want string) {
	b.t.Helper()
	if err := b.Copier.GiveName(b.t.Context(), id, store, nil); !errors.Is(err, registry.ErrNameInUse) || !strings.Contains(err.Error(), want) {
		b.t.Errorf("got %v, want %q", err, want)
	}
}

func (b *bench) checkGetsName(id string) {
	b.t.Helper()
	testkit.Must(b.t, b.Copier.GiveName(b.t.Context(), id, "main", nil))
	b.db().ExpireUploadLeases()
	b.reapForDays()
	b.checkStored(id, "data")
	if m := b.current(id); len(m.Locations) != 1 || object(m) != id {
		b.t.Errorf("%d locations, the first with the object %s", len(m.Locations), object(m))
	}
}

// The reaper deletes the replaced object by its name, so the name is not free if an operator removes the object earlier.
func TestNameOfReplacedObjectIsFreeOnlyAfterTheReaper(t *testing.T) {
	b := newBench(t, nil)
	m := b.storeAgain(true)
	testkit.Must(t, b.store.Delete(t.Context(), locator(m.ID)))
	b.checkRefusal(m.ID, "main", "wait until the reaper has deleted that object, at 20")
	b.db().ExpireUploadLeases()
	b.checkRefusal(m.ID, "main", "run glimpse service run reaper")

	kept, err := b.reg.UploadsToClean(t.Context(), 2, registry.StoreAccess{})
	if err != nil || len(kept) != 1 {
		t.Fatal(kept, err)
	}
	_, err = b.reg.ReapUpload(t.Context(), kept[0].Token) // a node stalls with its permission
	testkit.Must(t, err)
	b.checkRefusal(m.ID, "main", "run glimpse service run reaper")
	b.reap()
	b.checkRefusal(m.ID, "main", "UTC, because a stalled node")
	b.db().Exec("UPDATE glimpse_names SET blocked_until = 1")
	b.checkGetsName(m.ID)
}

// The backup permits to delete the replaced object, but the name has the only copy of the correct data by now.
func TestRestoreKeepsTheObjectThatHasTheNameNow(t *testing.T) {
	b := newBench(t, nil)
	cloned := b.storeAgain(true)
	b.db().ExpireUploadLeases()
	kept, err := b.reg.UploadsToClean(t.Context(), 1, registry.StoreAccess{})
	testkit.Must(t, err)
	_, err = b.reg.ReapUpload(t.Context(), kept[0].Token) // the store refuses the deletion
	testkit.Must(t, err)
	renamed := b.storeAgain(true)
	b.db().ExpireUploadLeases()
	recent := b.storeAgain(true)
	var backup bytes.Buffer
	_, err = b.db().Backup(t.Context(), &backup)
	testkit.Must(t, err)
	b.reap()
	b.db().Exec("UPDATE glimpse_names SET blocked_until = 1")
	b.checkGetsName(renamed.ID)
	b.checkGetsName(cloned.ID)

	_, err = b.db().Restore(t.Context(), bytes.NewReader(backup.Bytes()), true)
	testkit.Must(t, err)
	b.checkRefusal(recent.ID, "main", "wait until the reaper has deleted that object")
	b.reapForDays()
	for _, m := range []image.Image{renamed, cloned} {
		b.checkStored(m.ID, "data")
		if r, err := b.Copier.FindNameWarning(t.Context(), m.ID, "main"); err != nil || !r.IsUnknown || !strings.Contains(r.Action, "only copy") {
			t.Errorf("%v, %v", r, err)
		}
	}
}

// The reaper of each node runs twice a minute, so a node without the folder is usually the first one.
func TestReaperOfAnotherNodeDoesNotBlockTheName(t *testing.T) {
	n1, n2 := folders(t)
	m := n1.storeAgain(true)
	n1.db().ExpireUploadLeases()
	n2.reap()
	n1.reap()
	n1.checkGetsName(m.ID)
}

func TestFileWithThePathOfAnotherNodeIsUnknown(t *testing.T) {
	n1, n2 := folders(t)
	m := n1.fill(n1.queued(nil), "data", true)
	mounted := newBench(t, func(c *settings) { // this node has the folder of n1, although its configuration says otherwise
		c.Clustered, c.NodeID, c.Registry = true, "n3", n1.reg
		c.Stores[0].Unshared, c.Stores[0].Backend = true, n1.store
	})
	expect := func(name string, b *bench, want bool) {
		t.Helper()
		if r, err := b.Copier.FindNameWarning(t.Context(), m.ID, "main"); err != nil || r.IsUnknown != want {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
	expect("no file", n2, false)
	expect("the same file", mounted, false)
	n2.store.Replace("earlier", nil) // each store counts its versions from the same number
	n2.store.Replace(m.ID, []byte("former"))
	expect("another file", n2, true)
	expect("the node with the data", n1, false)
}

func TestNameOfUnacknowledgedObjectIsFreeAfterDays(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.crash(m)
	b.reap()
	b.fill(m, "data", false)
	b.checkRefusal(m.ID, "main", "3 days after the failure")
	b.reapForDays()
	b.checkRefusal(m.ID, "main", "UTC, because a stalled node")
	b.db().Exec("UPDATE glimpse_names SET blocked_until = 1")
	b.checkGetsName(m.ID)
}

func TestObjectOfALocationIsNeverReplaced(t *testing.T) {
	b := newBench(t, nil)
	m := b.storeAgain(false)
	testkit.Must(t, b.Copier.GiveName(t.Context(), m.ID, "main", nil)) // the object is correct
	b.store.Replace(m.ID, []byte("other"))
	b.checkRefusal(m.ID, "main", "rename that object to "+m.ID+".aside")
	b.checkStored(m.ID, "other")
	if n := len(b.current(m.ID).Locations); n != 2 {
		t.Errorf("%d locations", n)
	}
	testkit.Must(t, b.store.Delete(t.Context(), locator(m.ID)))
	b.checkGetsName(m.ID)
}

// The command may have reached a server that has neither object.
func TestLostLocationStaysWithoutACorrectCopy(t *testing.T) {
	b := newBench(t, nil)
	m := b.storeAgain(false)
	for _, l := range m.Locations {
		testkit.Must(t, b.store.Delete(t.Context(), locator(origin.ObjectKey(l.URL))))
	}
	if err := b.Copier.GiveName(t.Context(), m.ID, "main", nil); !errors.Is(err, origin.ErrBadData) || len(b.current(m.ID).Locations) != 2 {
		t.Errorf("%d locations, %v", len(b.current(m.ID).Locations), err)
	}
}

// Other nodes may reach another server, which still has the object.
func TestLostLocationIsDroppedWithoutADeletion(t *testing.T) {
	b := newBench(t, nil)
	m := b.storeAgain(false)
	lost, good := m.Locations[0], m.Locations[1]
	testkit.Must(t, b.reg.DropLostLocation(t.Context(), m.ID, lost, good))
	if err := b.reg.DropLostLocation(t.Context(), m.ID, good, lost); image.KindOf(err) != image.Conflict {
		t.Errorf("the last location: %v", err)
	}
	b.reapForDays()
	b.checkStored(m.ID, "data")
}

func TestObjectOfAnotherImageIsNotUnknown(t *testing.T) {
	b := newBench(t, nil)
	m := b.queued(nil)
	b.store.Replace(m.ID, []byte("other"))
	b.fill(m, "data", false)
	b.checkRefusal(m.ID, "main", "unknown object")
	b.foreign([]byte("x"), nil)
	b.db().Exec("UPDATE image_locations SET value = 'mem://m/" + m.ID + "' WHERE image_id <> '" + m.ID + "'")
	b.checkRefusal(m.ID, "main", "the data of another image")
}

// Neither the objects of 0.3.0 nor a second store with equal URLs need the attention of an operator.
func TestNameThatWasNeverUsedIsNoWarning(t *testing.T) {
	b := newBench(t, withSecondStore(mem.New("m")))
	twice, earlier := b.copyTo(b.fill(b.queued(nil), "data", true).ID, false), b.queued(nil)
	b.checkRefusal(twice.ID, "second", "another copy of the image has the same URL")
	b.store.Replace(earlier.ID, []byte("other"))
	b.fill(earlier, "data", false)
	testkit.Must(t, b.store.Delete(t.Context(), locator(earlier.ID)))
	for store, id := range map[string]string{"second": twice.ID, "main": earlier.ID} {
		if r, err := b.Copier.FindNameWarning(t.Context(), id, store); err != nil || r.Problem != "" {
			t.Errorf("store %s: %v, %v", store, r, err)
		}
	}
}
