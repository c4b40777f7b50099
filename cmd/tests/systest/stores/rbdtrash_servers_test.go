//go:build servers

package stores

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// Cinder may only read the pool of the images, so Ceph can't remove a deleted image together with its last volume.
func TestSweeperRemovesImageAfterItsLastClone(t *testing.T) {
	h := newHost(t)
	n := startWithCeph(t, h.c)
	user, _ := userAndService(t, n)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 1<<20)
	before := h.list(h.c.Pool) // the tests share the pools
	id := user.Create("x", "raw")
	user.Upload(id, file)
	name := strings.Split(h.direct(user, id), "/")[4]
	h.c.RBD(t, "clone", "--id", "cinder", "--rbd-default-clone-format", "2", h.c.Pool+"/"+name+"@snap", "volumes/volume-1")
	sweep := func() { testenv.Run(t, nil, n.Binary(), append([]string{"service", "run", "sweeper"}, n.Args()...)...) }

	user.Expect(204, "DELETE", "/v2/images/"+id, "")
	sweep()
	h.disk("volumes", "volume-1", file)
	h.c.RBD(t, "rm", "--id", "cinder", "--no-progress", "volumes/volume-1")
	if trash := h.c.RBD(t, "trash", "ls", "--all", h.c.Pool); !strings.Contains(trash, name) {
		t.Errorf("the trash has %q", trash)
	}
	sweep()
	if left := slices.DeleteFunc(h.list(h.c.Pool), func(name string) bool { return slices.Contains(before, name) }); len(left) > 0 {
		t.Errorf("remaining in the pool: %v", left)
	}
}
