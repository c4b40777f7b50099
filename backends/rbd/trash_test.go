//go:build ceph

package rbd

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func checkClone(t *testing.T, spec string, data []byte) {
	t.Helper()
	if got := testenv.Ceph(t).RBD(t, "export", "--no-progress", spec, "-"); got != string(data) {
		t.Errorf("%s has %d bytes with wrong data", spec, len(got))
	}
}

func checkEmptyTrash(t *testing.T, s *Store, want int) {
	t.Helper()
	if n, err := s.EmptyTrash(t.Context()); n != want || err != nil {
		t.Errorf("%d images were removed from the trash, want %d: %v", n, want, err)
	}
}

func checkParents(t *testing.T, s *Store, want int) {
	t.Helper()
	if n, err := s.CountParents(t.Context()); n != want || err != nil {
		t.Errorf("the trash has %d parents, want %d: %v", n, want, err)
	}
}

func checkPoolIsEmpty(t *testing.T, pool string) {
	t.Helper()
	c := testenv.Ceph(t)
	if left := c.RBD(t, "ls", pool) + c.RBD(t, "trash", "ls", "--all", pool); left != "" {
		t.Errorf("remaining images: %s", left)
	}
	if objects := testenv.Run(t, nil, "rados", "-c", c.Conf, "-p", pool, "ls"); strings.Contains(objects, "rbd_data.") {
		t.Errorf("remaining data: %s", objects)
	}
}

func TestDataGoesWithLastCloneOfVersion2(t *testing.T) {
	c := testenv.Ceph(t)
	c.NewPool(t, "vms")
	c.NewUser(t, "cinder", "mon", "profile rbd", "osd", "profile rbd pool=vms, profile rbd-read-only pool="+c.Pool)
	s := newStore(t, nil)
	data := backendtest.MakeData(1 << 20)
	for _, last := range []struct {
		user, verb string
		left       int // images that Ceph can't remove itself
	}{{"admin", "rm", 0}, {"cinder", "rm", 1}, {"cinder", "flatten", 1}} {
		at := backendtest.PutObject(t, s, "parent", data, int64(len(data)))
		for _, clone := range []string{"vms/first", "vms/last"} {
			c.RBD(t, "clone", "--id", last.user, "--rbd-default-clone-format", "2", c.Pool+"/parent@snap", clone)
		}
		if used, err := s.InUse(t.Context(), at); used || err != nil {
			t.Errorf("in use is %v, %v", used, err)
		}
		testkit.Must(t, s.Delete(t.Context(), at))
		if err := s.Delete(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("the second deletion: %v", err)
		}
		c.RBD(t, "rm", "--id", last.user, "--no-progress", "vms/first")
		checkEmptyTrash(t, s, 0)
		checkClone(t, "vms/last", data)
		checkParents(t, s, 1)
		c.RBD(t, last.verb, "--id", last.user, "--no-progress", "vms/last")
		checkParents(t, s, 0)
		checkEmptyTrash(t, s, last.left)
		checkPoolIsEmpty(t, c.Pool)
	}
	checkClone(t, "vms/last", data)
	c.RBD(t, "rm", "--no-progress", "vms/last")
}

// A running guest reads on, and a new image can have the name of the deleted one.
func TestOpenCloneOutlivesItsParent(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, nil)
	data := backendtest.MakeData(1 << 20)
	at := backendtest.PutObject(t, s, "parent", data, -1)
	c.RBD(t, "clone", "--rbd-default-clone-format", "2", c.Pool+"/parent@snap", c.Pool+"/guest")
	readAll(t, s, at) // the store keeps the image open
	got := make([]byte, len(data))
	testkit.Must(t, runOnPool(t.Context(), s, at, func(h *poolHandle, _ imageRef) error {
		if err := h.openImage("guest", "", true); err != nil {
			return err
		}
		if err := s.Delete(t.Context(), at); err != nil {
			return err
		}
		_, err := h.image.ReadAt(got, 0)
		return err
	}))
	if !bytes.Equal(got, data) {
		t.Error("the guest has read wrong data")
	}
	backendtest.PutObject(t, s, "parent", []byte("new"), -1)
	r, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	got, err = io.ReadAll(r)
	testkit.Must(t, errors.Join(err, r.Close()))
	if string(got) != "new" {
		t.Errorf("the new image has %d bytes of other data", len(got))
	}
	testkit.Must(t, s.Delete(t.Context(), at))
	testkit.Must(t, s.Delete(t.Context(), backends.NewLocator(scheme+"guest")))
	checkPoolIsEmpty(t, c.Pool)
}

func TestEmptyTrashKeepsWhatOthersHavePutThere(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, nil)
	c.RBD(t, "create", "--size", "1", c.Pool+"/kept")
	c.RBD(t, "trash", "mv", c.Pool+"/kept")
	// As in Glance, an image with a snapshot of the operator is deleted, and the snapshot stays in the trash.
	at := backendtest.PutObject(t, s, "saved", backendtest.MakeData(100), 100)
	c.RBD(t, "snap", "create", "--no-progress", c.Pool+"/saved@backup")
	testkit.Must(t, s.Delete(t.Context(), at))

	checkEmptyTrash(t, s, 0)
	entries := strings.Fields(c.RBD(t, "trash", "ls", c.Pool)) // ids and names
	if len(entries) != 4 {
		t.Fatalf("the trash has %v", entries)
	}
	c.RBD(t, "trash", "restore", c.Pool+"/"+entries[0])
	c.RBD(t, "trash", "restore", c.Pool+"/"+entries[2])
	c.RBD(t, "snap", "rm", "--no-progress", c.Pool+"/saved@backup")
}

func TestErrorsNameMissingRights(t *testing.T) {
	c := testenv.Ceph(t)
	c.NewPool(t, "vms")
	c.NewUser(t, "one-pool", "mon", "allow r", "osd", "allow rwx pool="+c.Pool)
	c.NewUser(t, "reader", "mon", "profile rbd", "osd", "profile rbd-read-only pool="+c.Pool)
	onePool := newStore(t, func(c *Config) { c.User = "one-pool" })
	reader := newStore(t, func(c *Config) { c.User = "reader" })
	at := backendtest.PutObject(t, onePool, "k", backendtest.MakeData(100), 100)
	if err := onePool.Delete(t.Context(), at); !errors.Is(err, backends.ErrInUse) || !strings.Contains(err.Error(), "rbd_children") {
		t.Errorf("without the right to find clones: %v", err)
	}
	w, err := reader.Create(t.Context(), "new", 1)
	testkit.Must(t, err)
	if _, err := w.Write([]byte{1}); err == nil || !strings.Contains(err.Error(), "profile rbd pool=") {
		t.Errorf("without the right to write: %v", err)
	}
	_ = w.Cancel() // lacks the same right
}
