//go:build ceph

package rbd

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	ceph "github.com/ceph/go-ceph/rbd"
)

func TestMain(m *testing.M) {
	testenv.Main(m)
}

func config(c *testenv.CephCluster) Config {
	return Config{Conf: c.Conf, User: c.User, Pool: c.Pool, ConnectTimeout: 5 * time.Second, OpTimeout: 30 * time.Second}
}

// newStore empties the pool and opens a store.
func newStore(t *testing.T, change func(*Config)) *Store {
	t.Helper()
	cfg := config(testenv.Ceph(t))
	if change != nil {
		change(&cfg)
	}
	s, err := Open(cfg)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	_, err = s.callOnPool(t.Context(), backends.NewLocator(scheme+"x"), func(h *poolHandle, _ imageRef) (struct{}, error) {
		names, err := ceph.GetImageNames(h.pool)
		for _, n := range names {
			if err == nil {
				err = h.removeImage(imageRef{image: n, snapshot: snapshotName})
			}
		}
		return struct{}{}, err
	})
	testkit.Must(t, err)
	return s
}

func TestStoreSuite(t *testing.T) {
	c := testenv.Ceph(t)
	backendtest.RunSuite(t, func(t *testing.T) backends.Store { return newStore(t, nil) }, backendtest.Options{
		Caps:     backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true, InUse: true},
		PartSize: blockSize,
		ReplaceObject: func(t *testing.T, at backends.Locator, data []byte) {
			p, err := parseLocator(at)
			testkit.Must(t, err)
			spec := p.pool + "/" + p.image
			c.RBD(t, "snap", "unprotect", spec+"@snap")
			c.RBD(t, "snap", "rm", spec+"@snap")
			c.RBD(t, "rm", "--no-progress", spec)
			importImage(t, c, spec, data)
		},
	})
}

// importImage creates an image with the command rbd.
func importImage(t *testing.T, c *testenv.CephCluster, spec string, data []byte) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "in")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	c.RBD(t, "import", "--no-progress", file, spec)
	c.RBD(t, "snap", "create", "--no-progress", spec+"@snap")
	c.RBD(t, "snap", "protect", spec+"@snap")
}
