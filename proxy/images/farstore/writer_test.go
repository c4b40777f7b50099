package farstore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

func TestDataTravelsCompressedAndWithoutZeros(t *testing.T) {
	s, store := newMemorySites(t)
	text, random := bytes.Repeat([]byte("compressible "), 100_000), testkit.Bytes(70_001)
	w, _ := s.write(slices.Concat(text, make([]byte, 3*blockSize)))
	testkit.Must(t, w.(backends.SparseWriter).WriteHole(blockSize+5))
	w.Write(random)
	at, err := w.Commit(t.Context())
	testkit.Must(t, errors.Join(err, w.Cancel()))
	want := slices.Concat(text, make([]byte, 4*blockSize+5), random)
	expectData(t, store, at, 0, -1, want)
	expectData(t, s.store, at, 0, -1, want)
	expectData(t, s.store, at, 7, blockSize, want[7:7+blockSize])
	if n := len(s.traffic()); n > 2*len(random)+10_000 {
		t.Errorf("%d bytes have travelled", n)
	}
}

func TestObjectGetsGlancesNameOnlyIfTheDatabaseGrantsIt(t *testing.T) {
	for _, isFree := range []bool{true, false} {
		s, store := newMemorySites(t)
		up := s.beginUpload("far", "caller")
		w, err := s.store.Create(t.Context(), up.ImageID+"-"+up.Token, 4)
		testkit.Must(t, err)
		name, err := w.(backends.PublicWriter).PublicName(t.Context(), up.ImageID)
		testkit.Must(t, err)
		w.(backends.PublicWriter).Publish(nil)
		if !isFree { // the reaper will delete whatever has the name
			_, err := s.db.ReleaseObject(t.Context(), up.ImageID, "far", "other", secret.Text(name.At.Reveal()))
			testkit.Must(t, err)
		}
		w.Write([]byte("data"))
		at, err := w.Commit(t.Context())
		testkit.Must(t, err)
		if (at == name.At) != isFree || (at == w.Locator()) == isFree {
			t.Errorf("free: %v, but the object is at %s", isFree, at.Reveal())
		}
		expectData(t, store, at, 0, -1, []byte("data"))
	}
}

func TestWorkerWritesOnlyForRunningUploadOfCaller(t *testing.T) {
	s, store := newMemorySites(t)
	ended, written, otherImage := s.beginUpload("far", "caller"), s.beginUpload("far", "caller"), s.beginUpload("far", "caller")
	testkit.Must(t, s.db.AbortUpload(t.Context(), ended.Token, true))
	testkit.Must(t, s.db.SaveLocator(t.Context(), written.Token, "mem://far/earlier"))
	otherImage.ImageID = ended.ImageID
	expectRefusal := func(what string, s *sites, up registry.Upload) {
		if w, err := s.store.Create(t.Context(), up.ImageID+"-"+up.Token, -1); err == nil {
			w.Cancel()
			t.Errorf("%s: accepted", what)
		}
	}
	for what, up := range map[string]registry.Upload{
		"ended": ended, "has an object": written, "other image": otherImage, "no token": {ImageID: ended.ImageID},
		"other store": s.beginUpload("main", "caller"), "other node": s.beginUpload("far", "third"),
	} {
		expectRefusal(what, s, up)
	}
	expectRefusal("read-only", newSites(t, s.db, origin.Store{Backend: store, ReadOnly: true}, nil), s.beginUpload("far", "caller"))
}

func TestStoreWithTokensIsRefused(t *testing.T) {
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: mem.New("far"), PerTenant: true}, nil)
	up := s.beginUpload("far", "caller")
	w, err := backends.CreateAsUser(t.Context(), s.store, "token-of-user", up.ImageID+"-"+up.Token, -1)
	if err == nil {
		w.Cancel()
	}
	if !errors.Is(err, errNeedsToken) || bytes.Contains(s.traffic(), []byte("token-of-user")) {
		t.Errorf("%v after %q", err, s.traffic())
	}
}

func TestEndedUploadIsNotCommitted(t *testing.T) {
	s, store := newMemorySites(t)
	w, up := s.write([]byte("data"))
	testkit.Must(t, s.db.AbortUpload(t.Context(), up.Token, false))
	if _, err := w.Commit(t.Context()); image.KindOf(err) != image.Gone {
		t.Errorf("commit: %v", err)
	}
	testkit.Must(t, w.Cancel())
	expectEmpty(t, store)
}

func TestDamagedDataIsNotCommitted(t *testing.T) {
	s, store := newMemorySites(t)
	once := true
	s.damage = func(frame []byte) {
		if len(frame) > 1000 && once {
			frame[len(frame)-500] ^= 1
			once = false
		}
	}
	w, _ := s.write(testkit.Bytes(10_000))
	if _, err := w.Commit(t.Context()); !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("commit: %v", err)
	}
	testkit.Must(t, w.Cancel())
	expectEmpty(t, store)
}

func TestErrorOfStoreEndsUploadEarly(t *testing.T) {
	store := mem.New("far")
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: fullStore{store}}, nil)
	w, _ := s.write(nil)
	var err error
	testkit.WaitUntil(t, "the writer reports the error", func() bool {
		_, err = w.Write(zeroBlock[:])
		return err != nil
	})
	if !errors.Is(err, backends.ErrFull) {
		t.Errorf("write: %v", err)
	}
	testkit.Must(t, w.Cancel())
	expectEmpty(t, store)
}

// A block that the store has refused must not become a gap in the object.
func TestUploadIsNotCommittedAfterAnError(t *testing.T) {
	store := mem.New("far")
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: fullStore{store}}, nil)
	w, _ := s.write([]byte("data"))
	if _, err := w.Commit(t.Context()); !errors.Is(err, backends.ErrFull) {
		t.Errorf("commit: %v", err)
	}
	testkit.Must(t, w.Cancel())
	expectEmpty(t, store)
}

func TestLostConnectionLeavesNoData(t *testing.T) {
	s, store := newMemorySites(t)
	w, _ := s.write(testkit.Bytes(2 * blockSize))
	s.cut()
	expectEmpty(t, store)
	if _, err := w.Commit(t.Context()); !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("commit: %v", err)
	}
}

func TestUnconfirmedCancelIsAnError(t *testing.T) {
	s, _ := newMemorySites(t)
	w, _ := s.write([]byte("data"))
	s.cut()
	if err := w.Cancel(); err == nil {
		t.Error("the caller takes the store for clean")
	}
}

type storeWithoutFolder struct {
	backends.Store
	fault error
}

func (s storeWithoutFolder) Create(context.Context, string, int64) (backends.Writer, error) {
	return nil, errors.Join(s.fault, backends.ErrUnavailable)
}

func TestOnlyItsZoneFindsAFolderMissing(t *testing.T) {
	for _, writer := range []string{"site", "third zone", "caller"} {
		for _, fault := range []error{backends.ErrNoFolder, backends.ErrNotWritable} {
			store := storeWithoutFolder{mem.New("far"), fault}
			s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: store}, store)
			s.worker.cfg.Zone, s.down = writer, writer == "caller"
			up := s.beginUpload("far", "caller")
			_, err := s.store.Create(t.Context(), up.ImageID+"-"+up.Token, 1)
			if !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, fault) != (writer == "site") {
				t.Errorf("%s, %v: %#v", writer, fault, err)
			}
		}
	}
}
