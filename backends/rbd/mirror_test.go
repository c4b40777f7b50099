//go:build ceph

package rbd

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// rbd-mirror keeps each image open that it copies.
func TestImageIsDeletedWhileMirrorDaemonRuns(t *testing.T) {
	const pool = "mirrored"
	c := testenv.Ceph(t)
	second := c.Mirror(t, pool)
	c.NewPool(t, "vms")
	c.NewUser(t, "glance-mirrored", testenv.GlanceRights(pool)...)
	s := newStore(t, func(c *Config) { c.Pool, c.User = pool, "glance-mirrored" })
	data := backendtest.MakeData(100)
	at := map[string]backends.Locator{}
	for name, mode := range map[string]string{"plain": "snapshot", "cloned": "snapshot", "journal": "journal"} {
		at[name] = backendtest.PutObject(t, s, name, data, 100)
		c.RBD(t, "mirror", "image", "enable", pool+"/"+name, mode)
	}
	for name := range at {
		testkit.WaitUntil(t, name+" has a copy", func() bool {
			_, err := testenv.TryRun(t, nil, "rbd", "-c", second.Conf, "info", pool+"/"+name+"@snap")
			return err == nil
		})
	}
	testkit.WaitUntil(t, "the daemon watches the image", func() bool { return strings.Contains(c.RBD(t, "status", pool+"/plain"), "watcher=") })

	// Other clients still count.
	testkit.Must(t, runOnPool(t.Context(), s, at["plain"], func(h *poolHandle, p imageRef) error {
		if err := h.openImage(p.image, "", true); err != nil {
			return err
		}
		if err := s.Delete(t.Context(), at["plain"]); !errors.Is(err, backends.ErrInUse) {
			t.Errorf("an image that is open for writing: %v", err)
		}
		return nil
	}))
	if got := readAll(t, s, at["plain"]); !bytes.Equal(got, data) {
		t.Errorf("%d bytes with wrong data after the refused deletion", len(got))
	}

	second.PauseDaemon()
	used, err := s.InUse(t.Context(), at["plain"])
	second.ResumeDaemon()
	if used || err != nil {
		t.Errorf("with a daemon that hangs, in use is %v, %v", used, err)
	}

	c.RBD(t, "clone", "--rbd-default-clone-format", "2", pool+"/cloned@snap", "vms/guest")
	for name, at := range at {
		if err := s.Delete(t.Context(), at); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	checkClone(t, "vms/guest", data)
	c.RBD(t, "rm", "--no-progress", "vms/guest")
	checkEmptyTrash(t, s, 0)
	checkPoolIsEmpty(t, pool)
	if !t.Failed() {
		testkit.WaitUntil(t, "the copies are gone", func() bool { return second.RBD(t, "ls", pool) == "" })
	}
}
