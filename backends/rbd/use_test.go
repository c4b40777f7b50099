//go:build ceph

package rbd

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	ceph "github.com/ceph/go-ceph/rbd"
)

func TestImageWithClonesOfVersion1IsInUse(t *testing.T) {
	c := testenv.Ceph(t)
	c.NewPool(t, "vms")
	// Ceph's documentation gave these rights to Glance before there were profiles.
	c.NewUser(t, "glance-old", "mon", "allow r", "osd", "allow class-read object_prefix rbd_children, allow rwx pool="+c.Pool)
	s := newStore(t, nil)
	cfg := config(c)
	cfg.User = "glance-old"
	old, err := Open(cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, old.Close()) })
	data := backendtest.MakeData(3 << 20)
	at := backendtest.PutObject(t, s, "parent", data, int64(len(data)))
	snap := c.Pool + "/parent@snap"
	clone := func(args ...string) func(*testing.T) {
		return func(t *testing.T) {
			t.Helper()
			c.RBD(t, append([]string{"clone", snap, "vms/child"}, args...)...)
		}
	}
	gone := func(t *testing.T) { t.Helper(); c.RBD(t, "rm", "--no-progress", "vms/child") }
	for name, use := range map[string]struct{ begin, end func(*testing.T) }{
		"a clone": {clone("--rbd-default-clone-format", "1"), gone},
		"clones of both versions": {
			func(t *testing.T) {
				clone("--rbd-default-clone-format", "1")(t)
				c.RBD(t, "clone", "--rbd-default-clone-format", "2", snap, "vms/newer")
			},
			func(t *testing.T) { gone(t); c.RBD(t, "rm", "--no-progress", "vms/newer") },
		},
		"a clone in the trash": {
			func(t *testing.T) {
				clone("--rbd-default-clone-format", "1")(t)
				c.RBD(t, "trash", "mv", "vms/child")
			},
			func(t *testing.T) { c.RBD(t, "trash", "purge", "--no-progress", "vms") },
		},
	} {
		use.begin(t)
		for user, s := range map[string]*Store{c.User: s, "glance-old": old} {
			if used, err := s.InUse(t.Context(), at); err != nil || !used {
				t.Errorf("%s, %s: in use is %v, %v", user, name, used, err)
			}
			if err := s.Delete(t.Context(), at); !errors.Is(err, backends.ErrInUse) {
				t.Errorf("%s, %s: %v", user, name, err)
			}
		}
		// The failed removal must have changed nothing, so a new clone is possible.
		if name == "a clone" {
			c.RBD(t, "clone", snap, c.Pool+"/second")
			c.RBD(t, "rm", "--no-progress", c.Pool+"/second")
		}
		if got := readAll(t, s, at); !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes with wrong data", name, len(got))
		}
		use.end(t)
		for user, s := range map[string]*Store{c.User: s, "glance-old": old} {
			if used, err := s.InUse(t.Context(), at); err != nil || used {
				t.Errorf("%s, after %s: in use is %v, %v", user, name, used, err)
			}
		}
	}
	testkit.Must(t, old.Delete(t.Context(), at))
}

// A mirrored or a rebuilt cluster has another fsid. The locations still contain the former one.
func TestImageIsReadAfterFailoverToAnotherCluster(t *testing.T) {
	s := newStore(t, nil)
	data := backendtest.MakeData(100)
	p, err := parseLocator(backendtest.PutObject(t, s, "moved", data, 100))
	testkit.Must(t, err)
	p.fsid = "00000000-0000-0000-0000-000000000000"
	if got := readAll(t, s, p.locator()); !bytes.Equal(got, data) {
		t.Errorf("%d bytes with wrong data", len(got))
	}
	testkit.Must(t, s.Delete(t.Context(), p.locator()))
}

func TestImageOpenForWritingIsInUse(t *testing.T) {
	s := newStore(t, nil)
	at := backendtest.PutObject(t, s, "open", backendtest.MakeData(100), 100)
	_, err := s.callOnPool(t.Context(), at, func(h *poolHandle, p imageRef) (struct{}, error) {
		if err := h.openImage(p.image, "", true); err != nil {
			return struct{}{}, err
		}
		if used, err := s.InUse(t.Context(), at); err != nil || !used {
			t.Errorf("an image that is open for writing is not in use: %v", err)
		}
		if err := s.Delete(t.Context(), at); !errors.Is(err, backends.ErrInUse) {
			t.Errorf("an image that is open for writing was removed: %v", err)
		}
		return struct{}{}, h.closeImage()
	})
	testkit.Must(t, err)
	if _, err := s.Stat(t.Context(), at); err != nil {
		t.Errorf("the refused deletion has removed the snapshot: %v", err)
	}
	// An image with readers can be removed. The readers must get an error, and not the zeros
	// that librbd returns.
	data := backendtest.MakeData(6 << 20)
	at = backendtest.PutObject(t, s, "read", data, -1)
	r, err := s.Open(t.Context(), at, "", 0, int64(len(data)))
	testkit.Must(t, err)
	defer r.Close()
	first := make([]byte, 10)
	_, err = io.ReadFull(r, first)
	testkit.Must(t, err)
	testkit.Must(t, s.Delete(t.Context(), at))
	rest := make([]byte, len(data)-10)
	if n, err := io.ReadFull(r, rest); err == nil || n == len(rest) {
		t.Errorf("a read continued after the removal: %d bytes, %v", n, err)
	} else if !errors.Is(err, backends.ErrChanged) {
		t.Errorf("it ended with %v", err)
	}
}

func TestThinImagesContainNoZeros(t *testing.T) {
	for _, thin := range []bool{false, true} {
		s := newStore(t, func(c *Config) { c.ThinProvisioning = thin })
		data := make([]byte, 40<<20+5)
		copy(data[9<<20:], "one")
		copy(data[30<<20-1:], "two") // crosses a boundary between blocks
		at := backendtest.PutObject(t, s, "thin", data, -1)
		if got := readAll(t, s, at); !bytes.Equal(got, data) {
			t.Errorf("thin %v: wrong data", thin)
		}
		used, err := s.callOnPool(t.Context(), at, func(h *poolHandle, p imageRef) (used uint64, err error) {
			if err := h.openImage(p.image, p.snapshot, false); err != nil {
				return 0, err
			}
			return used, h.image.DiffIterate(ceph.DiffIterateConfig{Length: uint64(len(data)), Callback: func(_, n uint64, exists int, _ any) int {
				used += uint64(exists) * n
				return 0
			}})
		})
		testkit.Must(t, err)
		if want := uint64(len(data)); !thin && used != want {
			t.Errorf("%d of %d bytes are used", used, want)
		}
		if thin && (used == 0 || used > 16<<20) {
			t.Errorf("6 bytes of data use %d bytes", used)
		}
		t.Logf("thin %v: %d bytes", thin, used)
	}
}

// A new connection reads the Ceph configuration and the keyring again. Running reads end on
// the former connection.
func TestReconnectKeepsRunningReads(t *testing.T) {
	s := newStore(t, nil)
	data := backendtest.MakeData(9 << 20)
	at := backendtest.PutObject(t, s, "k", data, int64(len(data)))
	r, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	begin := make([]byte, 10)
	_, err = io.ReadFull(r, begin)
	testkit.Must(t, err)
	former := s.currentCluster()
	defer former.release()
	testkit.Must(t, s.Reconnect())
	rest, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(append(begin, rest...), data) {
		t.Errorf("%d bytes, %v", len(begin)+len(rest), err)
	}
	testkit.Must(t, s.Delete(t.Context(), at))
	now := s.currentCluster()
	defer now.release()
	if now == former {
		t.Error("the former connection is still in use")
	}
}
